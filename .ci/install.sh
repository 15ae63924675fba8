#!/usr/bin/env bash
# Every way to install raftkv, from an empty directory: the archive, the Debian package, and cargo. The
# package is installed into an overlay of this machine, which needs root.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

step "tools"
need_debian adduser iproute2 lintian man-db mount python3 systemd util-linux
need_crate cargo-deb 3.8.0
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
    (($(stat --format=%s "$programs/$program") <= 10 << 20)) || fail "$program is larger than 10 MiB"
    bash -n "$programs/completions/$program.bash"
done
isolated "$TRY" programs "$programs"

step "the Debian package"
# The maintainer is whoever has built it.
lintian --allow-root --fail-on error,warning --suppress-tags bogus-mail-host "$dist"/*.deb
isolated tests/interop/install/deb.sh "$dist"/*.deb "$work/overlay"

# Both of these build what the stages before have built with optimisation, so here that is turned off.
export CARGO_PROFILE_DEV_OPT_LEVEL=0 CARGO_INCREMENTAL=0
built=$ROOT/target/installed

step "cargo install --git"
(cd "$work" && cargo install --debug --locked --git "file://$ROOT" --root git --target-dir "$built")
isolated "$TRY" programs "$work/git/bin"

step "cargo install of the crate"
cargo package --locked --no-verify --allow-dirty --target-dir "$work"
if tar --list --file "$work"/package/raftkv-*.crate | grep -E '^[^/]*/(tests|tools|fuzz|bench)/'; then
    fail "The crate has files that a user does not need."
fi
tar --extract --file "$work"/package/raftkv-*.crate --directory "$work/package"
(cd "$work" && cargo install --debug --locked --path package/raftkv-*/ --root crate --target-dir "$built")
isolated "$TRY" programs "$work/crate/bin"
