name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  search:
    name: ${{ matrix.search }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        # The search `kubernetes` needs cgroup v1, which these runners lack.
        search: [seeds, explore, liars, load, planted, fuzz, soak, advisories]
    container:
      image: rust:1.100-bookworm
      # As in ci.yml. The soak test also needs the host's loop devices.
      options: --privileged --init --sysctl net.ipv6.conf.all.disable_ipv6=0 --volume /dev:/dev
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update && apt-get install --yes e2fsprogs iproute2 procps python3-venv util-linux
      - if: matrix.search == 'fuzz'
        run: cargo install --locked cargo-fuzz
      - run: scripts/nightly.sh ${{ matrix.search }}
