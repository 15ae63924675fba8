#!/usr/bin/env bash
# deb.sh PACKAGE DIRECTORY: installs the Debian package, runs its service, and purges it. Run it in a mount
# namespace of its own: the changes to /etc, /usr and /var go into DIRECTORY, and the machine stays as it is.

set -euo pipefail
package=$1 overlay=$2
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)

mkdir "$overlay"
mount -t tmpfs tmpfs "$overlay"
for top in etc usr var; do
    mkdir -p "$overlay/$top"/{upper,work}
    mount -t overlay overlay -o "lowerdir=/$top,upperdir=$overlay/$top/upper,workdir=$overlay/$top/work" "/$top"
done
# The package's scripts must not find the machine's own systemd.
mount -t tmpfs tmpfs /run

# Containers tell dpkg to leave out manual pages.
dpkg --path-include='/usr/share/*' --install "$package"
unit=$(dpkg --listfiles raftkv | grep '\.service$')
complaints=$(systemd-analyze verify "$unit" 2>&1)
if [[ $complaints == *raftkv* ]]; then
    printf '%s\n' "$complaints" >&2
    exit 1
fi
systemd-analyze security --offline=true --threshold=20 "$unit" | tail -n 1

"$here/try.py" service "$unit"

# Others cannot read the settings, also after the upgrade of a package that let them.
[[ $(stat -c %a /etc/default/raftkv) == 600 ]]
chmod 644 /etc/default/raftkv
dpkg --install "$package"
[[ $(stat -c %a /etc/default/raftkv) == 640 ]]

dpkg --purge raftkv
# Nothing but its owner may delete what was stored.
[[ ! -e /usr/bin/srvraft && ! -e /etc/default/raftkv && -n $(ls /var/lib/raftkv) ]]
