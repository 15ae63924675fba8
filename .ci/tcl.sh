#!/usr/bin/env bash
# Redis's own tests, at a follower.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

step "tools"
need_debian iproute2 mount procps python3 redis-tools tcl util-linux
need_debian_source redis 7.0.15 4b1dc4ee6d622a09fff9c6777191209750fb5e5a725ef78ea012d6eef4c22982

# After the stage `e2e`, this build is already there.
step "cargo build"
cargo test --test e2e --no-run

# The suite writes one key after another, and tests no disk. Its syncs would take most of the time.
step "the suite"
TMPDIR=/dev/shm python3 -B tests/interop/redis/tcl/run.py "$TOOLS/redis-7.0.15" target/debug/srvraft
