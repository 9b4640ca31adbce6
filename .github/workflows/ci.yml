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
    name: Lints and tests
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - name: Free disk space for the build
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - name: Build actionlint
        run: CGO_ENABLED=0 GOBIN="$RUNNER_TEMP" go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
      # The tests use Debian 12's packages, and create network and mount namespaces.
      - name: Run .ci/run
        run: >-
          docker run --rm --init --privileged --workdir /src --volume "$PWD:/src"
          --volume "$RUNNER_TEMP/actionlint:/usr/local/bin/actionlint:ro" rust:1.95-bookworm
          sh -ec 'git config --global safe.directory /src; rustup component add clippy rustfmt;
          .ci/setup --tests; .ci/run'

  advisories:
    name: Security advisories
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - run: rustup default 1.95
      - name: Crates
        run: .ci/deny advisories
      - name: Web console
        if: ${{ !cancelled() }}
        working-directory: ui
        run: npm audit --omit=dev --package-lock-only
