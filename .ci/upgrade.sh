#!/usr/bin/env bash
# Data directories, backups and interfaces of every release, and clusters that mix each with this version.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

step "the programs of the releases"
RAFTKV_RELEASES=$(scripts/releases.sh)
export RAFTKV_RELEASES

step "data directories and backups"
e2e_tests upgrades::folders::release_

step "mixed clusters"
e2e_tests --ignored upgrades::mixed::

step "the releases' cltraft against this version"
e2e_tests --ignored upgrades::older_clients::

step "command lines, JSON, routes, metrics and commands of the releases"
# The tests above have built the programs.
current=${CARGO_TARGET_DIR:-target}/debug
interfaces=tests/e2e/upgrades/interfaces
for fixtures in tests/e2e/upgrades/fixtures/[0-9a-f]*/; do
    commit=$(basename "$fixtures")
    release=$RAFTKV_RELEASES/$commit
    check=("$interfaces/interface.py" check "$interfaces/$commit.txt")
    # The release itself proves that its file is true.
    "${check[@]}" "$release/srvraft" "$release/cltraft"
    "${check[@]}" "$current/srvraft" "$current/cltraft"
    "${check[@]}" "$current/srvraft" "$release/cltraft"
done
