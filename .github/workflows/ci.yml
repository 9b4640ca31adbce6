name: CI

on:
  push:
    branches: [main]
  pull_request:
  # New advisories also affect unchanged code.
  schedule:
    - cron: "17 5 * * *"

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: Lints and tests (${{ matrix.part }})
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        part: [lint, test, system]
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: actions/setup-node@2028fbc5c25fe9cf00d9f06a71cc4710d4507903 # v6.0.0
        with:
          node-version: 26
      - name: Free disk space for the build
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - name: Build actionlint
        run: CGO_ENABLED=0 GOBIN="$RUNNER_TEMP" go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
      - name: Cache RocksDB, the tools and the compiled crates
        uses: actions/cache@5a3ec84eff668545956fd18022155c47e93e2684 # v4.2.3
        with:
          path: |
            ${{ runner.temp }}/cache
            ${{ runner.temp }}/registry
          key: ci-${{ matrix.part }}-${{ hashFiles('Cargo.toml', 'Cargo.lock', '.ci/optimize', '.ci/rocksdb', '.ci/crc32c.cc', '.github/workflows/ci.yml') }}
      # The tests use Debian 12's packages, and create network and mount namespaces. Node comes from the runner.
      - name: Run .ci/run
        run: >-
          docker run --rm --init --privileged --workdir /src --volume "$PWD:/src"
          --volume "$(dirname "$(dirname "$(command -v node)")"):/opt/node:ro"
          --volume "$RUNNER_TEMP/cache:/root/.cache/tenure" --volume "$RUNNER_TEMP/registry:/usr/local/cargo/registry"
          --volume "$RUNNER_TEMP/actionlint:/usr/local/bin/actionlint:ro" rust:1.100-bookworm
          sh -ec 'PATH=/opt/node/bin:$PATH; git config --global safe.directory /src; rustup component add clippy rustfmt;
          chown -R root: /root/.cache/tenure; .ci/setup --tests; .ci/run ${{ matrix.part }}'
      - name: Let the runner save the cache
        run: sudo chown -R "$USER" "$RUNNER_TEMP/cache" "$RUNNER_TEMP/registry"

  advisories:
    name: Security advisories
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - run: rustup default 1.100
      - name: Crates
        run: .ci/deny advisories
      - uses: actions/setup-node@2028fbc5c25fe9cf00d9f06a71cc4710d4507903 # v6.0.0
        if: ${{ !cancelled() }}
        with:
          node-version: 26
      - name: Web console
        if: ${{ !cancelled() }}
        working-directory: ui
        run: npm audit --omit=dev --package-lock-only
