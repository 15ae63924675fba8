#!/usr/bin/env bash
# Builds the programs of the releases, once for each compiler, and prints the directory that has them as
# COMMIT/srvraft and COMMIT/cltraft. The tests in tests/e2e/upgrades/ run them beside those of this tree:
#
#   RAFTKV_RELEASES=$(scripts/releases.sh) cargo test --test e2e upgrades::mixed -- --ignored
#
#   scripts/releases.sh              the previous release, whose interface is recorded
#   scripts/releases.sh COMMIT...    these

set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=scripts/cache.sh
source scripts/cache.sh

TARGET_DIR=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")

# build_release DIRECTORY COMMIT
build_release() {
    if ! git cat-file -e "$2^{commit}" 2>/dev/null; then
        printf 'releases.sh: this clone has no commit %s; try: git fetch --unshallow\n' "$2" >&2
        exit 1
    fi
    mkdir -p "$1/source"
    # The releases share their dependencies with each other and with .ci/install-builds.sh. Without new
    # times, cargo could take one release for another.
    git archive "$2" | tar --extract --touch --directory "$1/source"
    # A newer compiler finds more than the release's own did.
    sed -i -E 's/ = "(forbid|deny)"/ = "allow"/' "$1/source/Cargo.toml"
    # The programs run for a minute, and optimising them would take longer.
    CARGO_PROFILE_DEV_DEBUG=false CARGO_PROFILE_DEV_OPT_LEVEL=0 CARGO_INCREMENTAL=0 \
        CARGO_BUILD_BUILD_DIR=$TARGET_DIR/unoptimised \
        cargo build --locked --bins --manifest-path "$1/source/Cargo.toml" --target-dir "$1/source/target" >&2
    cp "$1"/source/target/debug/{srvraft,cltraft} "$1"
    rm -rf "$1/source"
}

(($# > 0)) || set -- "$(basename tests/e2e/upgrades/interfaces/*.txt .txt)"
for commit in "$@"; do
    cached "$TARGET_DIR/releases/$commit" "$(compilers)" build_release "$commit"
done
printf '%s\n' "$TARGET_DIR/releases"
