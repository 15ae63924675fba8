#!/usr/bin/env bash
# The long searches, which are too slow for each change. All of them take about five hours on two cores.
# .github/workflows/nightly.yml runs them every night.
#
#   scripts/nightly.sh              all searches
#   scripts/nightly.sh SEARCH...    only these: seeds, explore, liars, load, planted, fuzz, soak,
#                                   kubernetes, advisories
#
#   NIGHTLY_MINUTES=n   the duration of each search that has no end of its own: seeds, fuzz, soak (30)
#
# `fuzz` needs cargo-fuzz: cargo install --locked cargo-fuzz
# `kubernetes` needs root, and takes RAFTKV_BIN: see tests/interop/kubernetes/cluster/run.sh.
# A search that fails does not stop the others. The exit status is 1 if any has failed.

# shellcheck disable=SC2317 # The searches are called by name.

set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

SEARCHES=(seeds explore liars load planted fuzz soak kubernetes advisories)
DURATION_SECONDS=$((${NIGHTLY_MINUTES:-30} * 60))
LOAD_RUNS=10
# It is short, so that people can type it.
SEED=$((RANDOM << 15 | RANDOM))

# tests ARGUMENT...: cargo test, which must match a test. The last arguments are those after `--`.
tests() {
    cargo test "$@" --list | grep ': test$' >/dev/null
    cargo test "$@"
}

# Both simulators and the property tests, from a new seed.
search_seeds() {
    export SIM_SEED=$SEED PROPTEST_RNG_SEED=$SEED
    printf 'SIM_SEED=%d PROPTEST_RNG_SEED=%d\n' "$SEED" "$SEED"
    SIM_SECONDS=$DURATION_SECONDS SIM_THREADS=$(nproc) \
        tests --profile sim --test sim -- --exact clusters_keep_every_promise_under_every_fault
    SIM_SECONDS=$DURATION_SECONDS SIM_THREADS=$(nproc) tests --profile sim --test sim -- servers_behave
    cargo test --lib --test core --test raft --test wal
}

# Every order of events in worlds that are too large for each change.
search_explore() {
    local test bounds
    while read -r test bounds; do
        EXPLORE=$bounds tests --profile sim --test sim -- --exact "explore::$test" </dev/null
    done <<'WORLDS'
three_voters terms=3 writes=2
a_node_joins terms=3 writes=1
a_node_loses_its_disk terms=3 writes=1
a_node_leaves terms=3
three_voters_and_a_power_cut terms=3
two_voters terms=4 writes=2 reads=0
empty_nodes_found_one_cluster wipes=2 restarts=2
three_voters_and_a_power_cut restarts=2 writes=1
two_voters terms=3 writes=2 reads=0 restarts=1
WORLDS
}

# A replica among Byzantine nodes.
search_liars() { LIARS_SEED=$SEED LIARS_RUNS=200000 tests --profile sim --test core -- replica::liars; }

# All tests beside a busy loop on each core, shuffled, and with other numbers of threads and settings of the
# allocator. That exposes the ones that depend on timing, addresses or their neighbours.
search_load() {
    local run threads cached failures=0
    # Shuffling is unstable. In the environment of cargo itself, the variable would change the build.
    local cargo_test=(cargo test --quiet --no-fail-fast --lib --test '*'
        --config 'target."cfg(unix)".runner="env RUSTC_BOOTSTRAP=1"')
    "${cargo_test[@]}" --no-run
    LOOPS=()
    trap 'kill "${LOOPS[@]}"' EXIT
    for _ in $(seq "$(nproc)"); do
        # A loop also ends by itself if this script is killed.
        while kill -0 "$$" 2>/dev/null; do :; done &
        LOOPS+=("$!")
    done
    for run in $(seq "$LOAD_RUNS"); do
        threads=$((1 + run % 4)) cached=$((run % 3 * 7))
        printf 'run %d of %d: %d threads, tcache_count=%d\n' "$run" "$LOAD_RUNS" "$threads" "$cached"
        GLIBC_TUNABLES=glibc.malloc.tcache_count=$cached "${cargo_test[@]}" -- \
            -Z unstable-options --shuffle --test-threads "$threads" || failures=$((failures + 1))
    done
    printf '%d of %d runs failed\n' "$failures" "$LOAD_RUNS"
    ((failures == 0))
}

search_planted() { scripts/planted/run.sh; }

search_fuzz() {
    local targets=(fuzz/fuzz_targets/*.rs)
    fuzz/run.sh all $((DURATION_SECONDS / ${#targets[@]}))
}

search_soak() { scripts/soak.sh "$(awk -v seconds="$DURATION_SECONDS" 'BEGIN { print seconds / 3600 }')"; }

# The commands of docs/guides/kubernetes.md on a real Kubernetes, after moving it from etcd to raftkv.
search_kubernetes() { tests/interop/kubernetes/cluster/run.sh; }

search_advisories() { bash .ci/advisories.sh; }

(($# > 0)) || set -- "${SEARCHES[@]}"
for search in "$@"; do
    if [[ " ${SEARCHES[*]} " != *" $search "* ]]; then
        printf "nightly.sh: '%s' is not a search. The searches are: %s\n" "$search" "${SEARCHES[*]}" >&2
        exit 2
    fi
done

summary=() failed=0
for search in "$@"; do
    printf '\n######## %s\n' "$search"
    began=$SECONDS result=ok
    # As the condition of `||` or `if`, the search would go on after a command that failed.
    set +e
    (
        set -e
        "search_$search"
    )
    status=$?
    set -e
    ((status == 0)) || result="FAILED: exit status $status" failed=1
    summary+=("$(printf '%-10s %6d s  %s' "$search" $((SECONDS - began)) "$result")")
done

printf '\n######## summary\n'
printf '%s\n' "${summary[@]}"
exit "$failed"
