#!/usr/bin/env bash
# The instructions per request of the static release build, against the figures in scripts/instructions.json.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh
ROOT=$PWD
# shellcheck source=scripts/common.sh
source scripts/common.sh

step "tools"
need_debian python3 valgrind

# After the stage `docker`, this build is already there.
step "the release build"
programs=$(build_static)

step "scripts/instructions.py"
scripts/instructions.py "$programs/srvraft"
