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
    name: Version check and chart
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
      - run: make dist-chart
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: part-chart
          path: target/dist/tenure-*.tgz
          if-no-files-found: error
          retention-days: 1

  packages:
    name: Tarball, Debian package and SBOM
    needs: chart
    runs-on: ubuntu-24.04
    # The binary needs a glibc at least as new as the builder's, so build on Debian 12.
    container: rust:1.95-bookworm
    timeout-minutes: 120
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - run: .ci/apt-install dpkg-dev python3
      - run: make dist-sbom dist
      - name: Check that the package installs and runs
        run: .ci/apt-install ./target/dist/tenure_*.deb && tenure -v
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: part-packages
          path: |
            target/dist/tenure-*.tar.gz
            target/dist/tenure_*.deb
            target/dist/tenure-*.cdx.json
          if-no-files-found: error
          retention-days: 1

  image:
    name: Image
    needs: chart
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - run: make dist-image
      - name: Check that the image runs
        run: docker run --rm --network none "tenure:$(deploy/package/version)" -v
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: part-image
          path: target/dist/tenure-*.image.tar
          if-no-files-found: error
          retention-days: 1

  checksums:
    name: Checksums
    needs: [chart, packages, image]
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

  # The only job that can write to the repository. It runs no code from the checkout or the build.
  draft:
    name: Draft release
    if: github.event_name == 'push'
    needs: checksums
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: >-
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag
          --title "Tenure ${GITHUB_REF_NAME#v}" --notes "See CHANGELOG.md." ./*
