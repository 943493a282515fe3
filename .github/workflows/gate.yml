# SPDX-License-Identifier: Apache-2.0
# Runs the gate on every change. Each night, on request and on a version's tag it also runs the full
# checks. Except for a pull request, it then builds the release's files. An ARM runner does the quick
# tests and builds the files for aarch64. Two more jobs run the libraries' tests on macOS and FreeBSD.
name: gate
on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true
jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    container:
      image: debian:12
      # The tests need io_uring and network namespaces, and something that reaps orphans.
      options: --privileged --init
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends bzip2 ca-certificates git make
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # earlier releases are built from history
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run
      - if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag'
        run: .ci/run full
      - if: github.event_name != 'pull_request'
        run: make release CROSS_RELEASE=no
      - if: github.event_name != 'pull_request'
        uses: actions/upload-artifact@v4
        with:
          name: release
          path: build/release
          if-no-files-found: error
  # Only a real processor has ARM's memory ordering and io_uring. The gate needs earlier releases, which
  # do not build here.
  aarch64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 240
    container:
      image: debian:12
      options: --privileged --init
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends bzip2 ca-certificates git make
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make test
      - if: github.event_name != 'pull_request'
        run: make release
      # The sources, the chart and the crates are the same for every processor.
      - if: github.event_name != 'pull_request'
        run: grep -E 'aarch64|arm64' build/release/SHA256SUMS >build/release/SHA256SUMS-aarch64
      - if: github.event_name != 'pull_request'
        uses: actions/upload-artifact@v4
        with:
          name: release-aarch64
          path: |
            build/release/*aarch64*
            build/release/*arm64*
          if-no-files-found: error
  # The libraries have never run on these two systems, so a failure there does not fail the workflow yet.
  macos:
    runs-on: macos-latest
    timeout-minutes: 60
    continue-on-error: true
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: brew install cmocka gnutls libsodium lz4 meson pkgconf snappy zstd
      - run: tools/test-libraries build "$(brew --prefix)"
  freebsd:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    continue-on-error: true
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: vmactions/freebsd-vm@v1
        with:
          usesh: true
          copyback: false
          prepare: pkg install -y cmocka gnutls liblz4 libsodium meson pkgconf snappy zstd
          run: tools/test-libraries build /usr/local
