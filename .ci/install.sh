#!/usr/bin/env bash
# Every way to install raftkv, from an empty directory: the archive, the Debian package, and cargo. The
# package is installed into an overlay of this machine, which needs root.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

step "tools"
need_debian adduser iproute2 lintian man-db mount python3 systemd util-linux
bash .ci/install-builds.sh
PATH=$TOOLS/cargo-deb/bin:$PATH

ROOT=$PWD
TRY=$ROOT/tests/interop/install/try.py
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Nodes listen on their default ports, so each try has a network of its own.
isolated() { unshare --net --mount bash -c 'ip link set lo up && exec "$@"' - "$@"; }

step "scripts/package.sh"
dist=$(scripts/package.sh)
(cd "$dist" && sha256sum --check SHA256SUMS-*)

step "the archive"
tar --extract --file "$dist"/*.tar.gz --directory "$work"
programs=$(echo "$work"/raftkv-*)
for program in srvraft cltraft; do
    (($(stat --format=%s "$programs/$program") <= 11 << 20)) || fail "$program is larger than 11 MiB"
    bash -n "$programs/completions/$program.bash"
done
isolated "$TRY" programs "$programs"

step "the Debian package"
# The maintainer is whoever has built it.
lintian --allow-root --fail-on error,warning --suppress-tags bogus-mail-host "$dist"/*.deb
isolated tests/interop/install/deb.sh "$dist"/*.deb "$work/overlay"

step "cargo install of the crate"
isolated "$TRY" programs "$ROOT/target/installed/bin"

# The repository has all files of the crate, so a build from it compiles the same. But Cargo has to choose
# among its packages. It names the programs of its choice when it is asked for one that does not exist.
step "cargo install --git"
chosen=$(cd "$work" && ! cargo install --locked --root . --git "file://$ROOT" --bin none 2>&1)
printf '%s\n' "$chosen"
[[ $chosen == *"Installing raftkv v"*"available bin targets:"*cltraft*srvraft* ]] ||
    fail "cargo install --git does not choose the two programs."
