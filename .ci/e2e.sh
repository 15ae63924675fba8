#!/usr/bin/env bash
# Real nodes and programs on loopback.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

step "tools"
need_debian git iproute2 procps util-linux

# With CI set, a test fails if the machine lacks what it needs.
step "cargo test --test e2e"
# shellcheck disable=SC2119 # No arguments select all tests.
CI=true e2e_tests
