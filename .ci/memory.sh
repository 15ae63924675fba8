#!/usr/bin/env bash
# A short churn and every write, with the static release build: no node passes its memory limit, freed memory is
# used again, and no removal is refused. With memory to spare, no load gets an error.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh
ROOT=$PWD
# shellcheck source=scripts/common.sh
source scripts/common.sh

step "tools"
need_debian python3

# After the stage `docker` or `install`, this build is already there.
step "the release build"
programs=$(build_static)

# At this limit, the overhead of an aged heap is a larger part than at 256 MiB.
step "scripts/churn.py"
scripts/churn.py "$programs/srvraft" --limit 128 --turnovers 8 --clients 900 --share 0.75

step "scripts/writes.py"
PYTHONDONTWRITEBYTECODE=1 scripts/writes.py "$programs/srvraft" --short

step "scripts/mixed.py"
PYTHONDONTWRITEBYTECODE=1 scripts/mixed.py "$programs/srvraft" --short
