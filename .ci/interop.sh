#!/usr/bin/env bash
# Real clients, tools and peers against real nodes.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

step "clients, tools and peers"
ignored_tests --skip upgrades::
