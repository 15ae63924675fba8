#!/usr/bin/env bash
# Data directories and backups of every release, and clusters that mix each release with this version.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

step "the programs of the releases"
RAFTKV_RELEASES=$(scripts/releases.sh)
export RAFTKV_RELEASES

step "data directories and backups"
e2e_tests upgrades::folders::release_

step "mixed clusters"
e2e_tests --ignored upgrades::mixed::
