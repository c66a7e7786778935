name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  checks:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
          cache-dependency-path: "**/go.sum"
      # The killers that the last run found make the mutation tests faster.
      - uses: actions/cache@v4
        with:
          path: out/kills.tsv
          key: kills-${{ github.run_id }}
          restore-keys: kills-
      - run: make nightly
