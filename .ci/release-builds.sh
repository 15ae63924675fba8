#!/usr/bin/env bash
# Builds the releases that the stage `upgrade` runs, and prints their directory.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

running_releases | xargs scripts/releases.sh
