#!/usr/bin/env bash
# Data directories, backups and interfaces of every release, and clusters that mix this version with each of
# the two newest releases. With ALL_RELEASES=1, the programs of the older releases run too.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

step "the programs of the releases"
RAFTKV_RELEASES=$(bash .ci/release-builds.sh)
export RAFTKV_RELEASES
mapfile -t commits < <(running_releases)

step "data directories and backups"
e2e_tests upgrades::folders::release_

step "mixed clusters, and the releases' cltraft against this version"
if [[ -n ${ALL_RELEASES-} ]]; then
    e2e_tests --ignored upgrades:: --skip written_anew
else
    e2e_tests --ignored "${commits[@]/#/release_}"
fi

step "command lines, JSON, routes, metrics and commands of the releases"
# The tests above have built the programs.
current=${CARGO_TARGET_DIR:-target}/debug
interfaces=tests/e2e/upgrades/interfaces
checks=()
for commit in $(all_releases); do
    checks+=("$interfaces/$commit.txt" "$current/srvraft" "$current/cltraft")
done
for commit in "${commits[@]}"; do
    release=$RAFTKV_RELEASES/$commit
    # The release itself proves that its file is true.
    checks+=("$interfaces/$commit.txt" "$release/srvraft" "$release/cltraft")
    checks+=("$interfaces/$commit.txt" "$current/srvraft" "$release/cltraft")
done
# A check sends one request at a time, so it needs at most one core.
printf '%s\0' "${checks[@]}" | xargs --null --verbose --max-args=3 --max-procs=2 "$interfaces/interface.py" check
