# Builds the release files. A version tag also attaches them to a draft release; a manual run only
# builds them. See docs/internals/releasing.md.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions: {}

jobs:
  chart:
    name: Version check, chart, wheel and SBOM
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - name: Check that the tag matches the version
        if: github.event_name == 'push'
        run: deploy/package/version "$GITHUB_REF_NAME"
      - run: rustup default 1.100
      - run: make dist-chart dist-wheel dist-sbom
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: part-chart
          path: |
            target/dist/tenure-*.tgz
            target/dist/tenure_*.whl
            target/dist/tenure-*.cdx.json
          if-no-files-found: error
          retention-days: 1

  linux:
    name: Tarball, Debian package and images
    needs: chart
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - run: rustup default 1.100
      - run: make dist dist-image
      - name: Check that the package installs and runs
        run: .ci/apt-install ./target/dist/tenure_*.deb && tests/dist/run target/dist tarball
      - name: Check that the image runs
        run: |
          docker load --input target/dist/tenure-*.image.tar
          docker run --detach --publish 127.0.0.1:8200:8200 "tenure:$(deploy/package/version)" \
            server -dev -dev-listen-address=0.0.0.0:8200
          curl --fail --retry 30 --retry-delay 1 --retry-all-errors http://127.0.0.1:8200/v1/sys/health
      - name: Check that the drop-in image runs
        run: |
          docker load --input target/dist/tenure-*.drop-in-image.tar
          docker run --detach --name drop-in --publish 127.0.0.1:8300:8200 "tenure:$(deploy/package/version)-drop-in"
          curl --fail --retry 30 --retry-delay 1 --retry-all-errors http://127.0.0.1:8300/v1/sys/health
          docker exec drop-in sh -ec 'wget -T 5 --spider http://localhost:8200/v1/sys/health; nc -z localhost 8200; pgrep vault'
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: part-${{ matrix.runner }}
          path: |
            target/dist/tenure-*.tar.gz
            target/dist/tenure_*.deb
            target/dist/tenure-*.image.tar
            target/dist/tenure-*.drop-in-*.tar
          if-no-files-found: error
          retention-days: 1

  macos:
    name: macOS client
    needs: chart
    runs-on: macos-15
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - run: rustup default 1.100
      - run: make dist-client
      - name: Check that the client runs
        run: target/client/tenure version
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: part-macos
          path: target/dist/tenure-client-*.tar.gz
          if-no-files-found: error
          retention-days: 1

  checksums:
    name: Checksums
    needs: [chart, linux, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          pattern: part-*
          merge-multiple: true
          path: target/dist
      - run: deploy/package/checksums target/dist
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: release
          path: target/dist
          if-no-files-found: error

  # The only job that can sign, or write to the repository. It runs no code from the checkout or the build.
  draft:
    name: Draft release
    if: github.event_name == 'push'
    needs: checksums
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
        # Most GitHub plans offer attestations only for public repositories.
        if: ${{ !github.event.repository.private }}
        with:
          subject-checksums: SHA256SUMS
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: >-
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag
          --title "Tenure ${GITHUB_REF_NAME#v}" --notes "See CHANGELOG.md." ./*
