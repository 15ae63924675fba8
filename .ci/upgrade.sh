#!/usr/bin/env bash
# Data directories and backups of every release. Mixed clusters with the previous release, and its interface.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

step "the programs of the previous release"
RAFTKV_RELEASES=$(bash .ci/release-builds.sh)
export RAFTKV_RELEASES

step "data directories and backups"
e2e_tests upgrades::folders::release_

step "mixed clusters, and the previous cltraft against this version"
e2e_tests --ignored upgrades:: --skip written_anew

step "command lines, JSON, routes, metrics and commands of the previous release"
# The tests above have built the programs.
current=${CARGO_TARGET_DIR:-target}/debug
release=$RAFTKV_RELEASES/$(previous_release)
interfaces=tests/e2e/upgrades/interfaces
# The release itself proves that its file is true.
pairs=("$release"/{srvraft,cltraft} "$current"/{srvraft,cltraft} "$current/srvraft" "$release/cltraft")
# A check sends one request at a time, so it needs at most one core.
printf '%s\0' "${pairs[@]}" |
    xargs --null --verbose --max-args=2 --max-procs=2 "$interfaces/interface.py" check "$interfaces/$(previous_release).txt"
