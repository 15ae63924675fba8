#!/usr/bin/env bash
# The test command of the README.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

step "tools"
need_debian git
cargo --version

# The simulators run more seeds here than by default. With CI set, a test fails if the machine lacks what
# it needs.
step "cargo test"
CI=true SIM_RUNS=500 cargo test

step "the largest worlds of the explorer"
cargo test --test sim -- --ignored
