#!/usr/bin/env bash
# Builds the static programs, which the stages `docker`, `instructions`, `install` and `memory` share.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh
ROOT=$PWD
# shellcheck source=scripts/common.sh
source scripts/common.sh

build_static
