#!/usr/bin/env bash
# Builds the programs of the previous release, once, and prints the folder that has them. Tests run them
# beside those of this tree (tests/e2e/upgrades/):
#
#   RAFTKV_PREVIOUS=$(scripts/previous.sh) cargo test --test e2e upgrades -- --ignored mixed
#
# The exit status is 3 if this clone does not have the commit.

set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# After a release, name its commit here, and write the folders of tests/e2e/upgrades/ anew.
COMMIT=cc96e85a6d984377914dfa402dc0df179ee035ba # 0.1.0

FOLDER=${CARGO_TARGET_DIR:-$PWD/target}/previous/$COMMIT

if [[ ! -x $FOLDER/srvraft || ! -x $FOLDER/cltraft ]]; then
    if ! git cat-file -e "$COMMIT^{commit}" 2>/dev/null; then
        printf 'previous.sh: this clone has no commit %s\n' "$COMMIT" >&2
        exit 3
    fi
    rm -rf "$FOLDER"
    mkdir -p "$FOLDER/source"
    git archive "$COMMIT" | tar -x -C "$FOLDER/source"
    # It runs for a minute, and its build would take longer.
    CARGO_PROFILE_DEV_DEBUG=0 CARGO_PROFILE_DEV_OPT_LEVEL=0 cargo build --locked --bins \
        --manifest-path "$FOLDER/source/Cargo.toml" --target-dir "$FOLDER/build" >&2
    mv "$FOLDER"/build/debug/{srvraft,cltraft} "$FOLDER"
    rm -rf "$FOLDER/source" "$FOLDER/build"
fi
printf '%s\n' "$FOLDER"
