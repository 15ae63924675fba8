#!/usr/bin/env bash
# Builds the programs of every release, once, and prints the directory that has them as COMMIT/srvraft and
# COMMIT/cltraft. The tests in tests/e2e/upgrades/ run them beside those of this tree:
#
#   RAFTKV_RELEASES=$(scripts/releases.sh) cargo test --test e2e upgrades::mixed -- --ignored
#
# A release is a directory in tests/e2e/upgrades/fixtures, named after its commit. The directories
# level-N have formats that no release has yet.

set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

RELEASES=${CARGO_TARGET_DIR:-$PWD/target}/releases

for fixtures in tests/e2e/upgrades/fixtures/[0-9a-f]*/; do
    commit=$(basename "$fixtures")
    programs=$RELEASES/$commit
    [[ ! -x $programs/srvraft || ! -x $programs/cltraft ]] || continue
    if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
        printf 'releases.sh: this clone has no commit %s; try: git fetch --unshallow\n' "$commit" >&2
        exit 1
    fi
    rm -rf "$programs"
    mkdir -p "$programs/source"
    # The releases share one build directory. Without new times, cargo could take one for another.
    git archive "$commit" | tar --extract --touch --directory "$programs/source"
    # The programs run for a minute, and optimising them would take longer.
    CARGO_PROFILE_DEV_DEBUG=0 CARGO_PROFILE_DEV_OPT_LEVEL=0 CARGO_INCREMENTAL=0 cargo build --locked --bins \
        --manifest-path "$programs/source/Cargo.toml" --target-dir "$RELEASES/build" >&2
    cp "$RELEASES"/build/debug/{srvraft,cltraft} "$programs"
    rm -rf "$programs/source"
done
printf '%s\n' "$RELEASES"
