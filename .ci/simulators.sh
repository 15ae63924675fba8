#!/usr/bin/env bash
# The searches that are too long for `cargo test`. They use no real clock, so they may run at any speed.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

# These are the tests that take their number of seeds from SIM_RUNS.
SEARCHES=(_under_every_fault _loses_only_the_last_second a_seed_repeats_)

step "500 seeds of each simulator"
for search in "${SEARCHES[@]}"; do
    cargo test --test sim -- --list "$search" | grep ': test$' >/dev/null || fail "No test matches: $search"
done
CI=true SIM_RUNS=500 cargo test --test sim -- --test-threads 1 "${SEARCHES[@]}"

step "the largest worlds of the explorer"
cargo test --test sim -- --ignored
