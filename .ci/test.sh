#!/usr/bin/env bash
# The test command of the README.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

step "tools"
need_debian git
cargo --version

# With CI set, a test fails if the machine lacks what it needs.
step "cargo test"
CI=true cargo test
