name: Suites

on:
  schedule:
    - cron: "43 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  release-check:
    name: Every suite
    # The suites need root on Debian 12, micromamba and cgroup v1. Hosted runners have cgroup v2, on which
    # the container and Kubernetes suites would be skipped, and the check would fail.
    runs-on: [self-hosted, linux, x64]
    timeout-minutes: 480
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
          # The upgrade suites build earlier releases.
          fetch-depth: 0
      - uses: actions/setup-node@2028fbc5c25fe9cf00d9f06a71cc4710d4507903 # v6.0.0
        with:
          node-version: 26
      - run: make release-check
      - name: Print the end of each failed suite's log
        if: failure()
        run: |
          grep -l FAILED "target/release-check/$GITHUB_SHA"/*.json | while read -r result; do
            tail --verbose --lines=100 "${result%.json}.log" || true
          done
