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
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache-dependency-path: "**/go.sum"
      # The killers that the last run found make the mutation tests faster.
      - uses: actions/cache@v4
        with:
          path: out/kills.tsv
          key: kills-${{ github.run_id }}
          restore-keys: kills-
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/setup-python@v6 # for the step clients
        with:
          python-version: '3.11'
      - run: make nightly

  vulnerabilities:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          check-latest: true
      - run: go install golang.org/x/vuln/cmd/govulncheck@latest
      - run: govulncheck ./...
      - run: govulncheck -C clientgo ./...
        if: ${{ !cancelled() }}

  platforms:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - run: go test -short . ./ports/... ./core/... ./app/... ./adapters/... ./internal/... ./cmd/...
      - run: go -C clientgo test -short ./...
        if: ${{ !cancelled() }}

  tikv:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    env:
      TIKV_VERSION: v8.5.8
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - name: Fetch TiUP's installer
        uses: actions/checkout@v5
        with:
          repository: pingcap/tiup
          ref: v1.16.5
          path: out/tiup
          sparse-checkout: /install.sh
          sparse-checkout-cone-mode: false
          persist-credentials: false
      - name: Install TiKV and PD
        run: |
          sh out/tiup/install.sh
          tiup=$HOME/.tiup/bin/tiup
          "$tiup" install "tikv:$TIKV_VERSION" "pd:$TIKV_VERSION"
          tikv=$("$tiup" --binary "tikv:$TIKV_VERSION")
          pd=$("$tiup" --binary "pd:$TIKV_VERSION")
          # With empty paths, make cluster would test its stand-in servers instead.
          "$tikv" --version
          "$pd" --version
          printf 'TIKV_SERVER=%s\nPD_SERVER=%s\n' "$tikv" "$pd" >>"$GITHUB_ENV"
      - run: make cluster QUICK=1
      - run: make cluster ONLY=manual
