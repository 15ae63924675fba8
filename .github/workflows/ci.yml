name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # These stages install Debian's packages, so they run in a Debian container.
  stage:
    name: ${{ matrix.stage }}
    runs-on: ubuntu-24.04
    # .ci/run limits each stage. This only has to exceed the longest sum of those limits.
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        # Stages share a job if they need the same build.
        stage: [lint, test simulators, e2e, interop tcl, upgrade, install instructions memory]
    container:
      image: rust:1.100-bookworm
      # The tests make namespaces, use IPv6 on loopback, and need a process 1 that reaps orphans.
      options: --privileged --init --shm-size 4g --sysctl net.ipv6.conf.all.disable_ipv6=0
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The stage `upgrade` builds the previous release.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run ${{ matrix.stage }}

  # The test connects to the containers' addresses, so it runs beside Docker Engine.
  docker:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      # The size of the programs depends on the compiler.
      - run: rustup toolchain install 1.100 && rustup default 1.100
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run docker

  # All other jobs run on x86-64, and a release has both architectures.
  arm64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install 1.100 && rustup default 1.100
      - run: |
          programs=$(bash .ci/static-build.sh)
          scripts/release_images.sh "$programs" raftkv ci
          scripts/release_smoke.sh raftkv ci
