#!/usr/bin/env bash
# Builds the release that the stage `upgrade` runs, and prints the directory of the releases.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

scripts/releases.sh "$(previous_release)"
