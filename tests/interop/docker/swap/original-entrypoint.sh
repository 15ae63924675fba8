#!/bin/bash
# Leaves files with the owners and modes that the official image gives them: private ones of the user
# redis, or of root if a shell starts the server.
set -euo pipefail

umask 0077
case $1 in -* | *.conf) set -- redis-server "$@" ;; esac
if [[ $1 == *-server && $EUID == 0 ]]; then
    chown --recursive --quiet redis . || true
    set -- setpriv --reuid redis --regid redis --clear-groups "$@"
fi
exec "$@"
