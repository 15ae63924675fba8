#!/usr/bin/env bash
# Builds the images of a release from static programs that are built already, and prints their names:
#
#   scripts/release_images.sh "$(scripts/profile.sh)" REPOSITORY TAG [ARGUMENT of docker build...]
#
# So the images have the same profile-guided programs as the packages. RAFTKV_CLIENT_BASE and
# RAFTKV_REDIS_BASE replace the bases that docker/Dockerfile names.

set -euo pipefail
ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=scripts/common.sh
source "$ROOT/scripts/common.sh"
# shellcheck source=scripts/image.sh
source "$ROOT/scripts/image.sh"

(($# >= 3)) || usage_error "usage: release_images.sh PROGRAMS REPOSITORY TAG [ARGUMENT...]"
programs=$1 repository=$2 tag=$3
shift 3
[[ -z ${RAFTKV_CLIENT_BASE-} ]] || set -- "$@" --build-arg "BASE=$RAFTKV_CLIENT_BASE"

image_files "$programs/srvraft" server
image_files "$programs/cltraft" client
redis_image_files "$programs" "${RAFTKV_REDIS_BASE-}"
for target in server client redis; do
    image_build "$repository/$target:$tag" "$target" "$@" >&2
    printf '%s\n' "$repository/$target:$tag"
done
