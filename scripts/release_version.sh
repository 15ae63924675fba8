#!/usr/bin/env bash
# Prints the version of this checkout, if every file that names the version agrees:
#
#   scripts/release_version.sh [TAG]
#
# TAG, such as v1.2.3, must agree too.

set -euo pipefail
ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=scripts/common.sh
source "$ROOT/scripts/common.sh"
# shellcheck source=scripts/image.sh
source "$ROOT/scripts/image.sh"

cd "$ROOT"
version=$(image_version)
status=0

# expect PLACE VERSION
expect() {
    [[ $2 != "$version" ]] || return 0
    complain "$1 has ${2:-no version}, but Cargo.toml has $version"
    status=1
}

(($# == 0)) || expect "the tag" "${1#v}"
expect Cargo.lock "$(sed -n '/^name = "raftkv"$/{n;s/^version = "\(.*\)"$/\1/p}' Cargo.lock)"
expect CHANGELOG.md "$(sed -n '/^## [0-9]/{s/^## \([^ ]*\).*/\1/p;q}' CHANGELOG.md)"
for file in kubernetes/{chart,redis-chart}/Chart.yaml; do
    for field in version appVersion; do
        expect "$field in $file" "$(sed -n "s/^$field: //p" "$file")"
    done
done
((status == 0)) || exit 1
printf '%s\n' "$version"
