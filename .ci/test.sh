#!/usr/bin/env bash
# The test command of the README.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

step "tools"
need_debian git
cargo --version

# The simulator gets fixed seeds here, so that a failure is the fault of the change under test.
# scripts/nightly.sh tries new ones. With CI set, a test fails if the machine lacks what it needs.
step "cargo test"
CI=true SIM_SEED=1 SIM_RUNS=500 cargo test
