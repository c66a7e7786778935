version: 2
updates:
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]

  # The library and the modules that import it are updated together, or their module files would be out of date.
  # The modules that pin client-go or a server on purpose are left out.
  - package-ecosystem: gomod
    directories:
      - /
      - /clientgo
      - /examples/pushdown
      - /tests/cluster
      - /tests/compat
      - /tests/pages
      - /tests/tools/dashboard
    schedule:
      interval: monthly
    groups:
      library:
        patterns: ["*"]
    ignore:
      # These are replaced by folders of this repository.
      - dependency-name: github.com/tikvx/*
      - dependency-name: github.com/tikv/client-go/v2
      # These must match each other, and are updated by hand.
      - dependency-name: github.com/pingcap/kvproto
      - dependency-name: github.com/tikv/pd/client
      # Newer versions raise uax29, which breaks programs of the library's users.
      - dependency-name: github.com/nyaosorg/go-readline-ny
