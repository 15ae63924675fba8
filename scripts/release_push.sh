#!/usr/bin/env bash
# Pushes the images and the charts of a release:
#
#   scripts/release_push.sh REPOSITORY ARCHITECTURE...
#
# Docker must have the images REPOSITORY/{server,client,redis}:VERSION-ARCHITECTURE. They get one tag,
# VERSION, for all architectures. MAJOR.MINOR and `latest` follow, unless git has the tag of a higher
# release, or this one is a pre-release. The charts go to REPOSITORY/charts, and name these images.

set -euo pipefail
ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=scripts/common.sh
source "$ROOT/scripts/common.sh"

(($# >= 2)) || usage_error "usage: release_push.sh REPOSITORY ARCHITECTURE..."
repository=$1
shift
need_tools helm
version=$("$ROOT/scripts/release_version.sh")
targets=(server client redis)
docker_flags=() helm_flags=()
[[ $repository != localhost:* ]] || docker_flags=(--insecure) helm_flags=(--plain-http)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# is_highest PREFIX: among the releases whose version begins so.
is_highest() {
    local highest
    highest=$({ git -C "$ROOT" tag --list "v$1*" && echo "v$version"; } |
        grep -E '^v[0-9.]+$' | sort --version-sort | tail -n 1) || true
    [[ $highest == "v$version" ]]
}

# push_tag TAG
push_tag() {
    local target
    for target in "${targets[@]}"; do
        docker manifest create "${docker_flags[@]}" --amend "$repository/$target:$1" \
            "${architectures[@]/#/$repository/$target:$version-}"
        docker manifest push "${docker_flags[@]}" --purge "$repository/$target:$1"
    done
}

# Whatever can fail without the registry comes before the first push.
architectures=("$@") images=()
for target in "${targets[@]}"; do
    images+=("${architectures[@]/#/$repository/$target:$version-}")
done
docker image inspect "${images[@]}" >/dev/null
cp --archive "$ROOT"/kubernetes/{chart,redis-chart} "$work"
for target in server client; do
    sed --in-place "s|^  $target: .*|  $target: $repository/$target:$version|" "$work"/chart/{values,Chart}.yaml
done
# Applications' charts run redis-cli from this image, and read its tag from the values.
sed --in-place --expression "s|^  registry: .*|  registry: ${repository%%/*}|" \
    --expression "s|^  tag: .*|  tag: $version|" \
    --expression "s|^  repository: .*|  repository: ${repository#*/}/redis|" "$work/redis-chart/values.yaml"
helm package --destination "$work" "$work"/{chart,redis-chart}
for chart in raftkv:server raftkv:client raftkv-redis:redis; do
    [[ $chart == raftkv-redis:* ]] && values=(--set takeover.skip=true) || values=()
    helm template "$work/${chart%:*}-$version.tgz" "${values[@]}" | grep -F "image: $repository/${chart#*:}:$version" >/dev/null ||
        die "the chart ${chart%:*} does not name the image ${chart#*:}"
done

for image in "${images[@]}"; do
    docker push --quiet "$image"
done
push_tag "$version"
for chart in raftkv raftkv-redis; do
    helm push "${helm_flags[@]}" "$work/$chart-$version.tgz" "oci://$repository/charts"
done
if is_highest "${version%.*}."; then push_tag "${version%.*}"; fi
if is_highest ""; then push_tag latest; fi
