#!/bin/bash
# A command that begins with a flag or a configuration file is meant for the server.
set -euo pipefail

case ${1--} in
    -* | *.conf) exec redis-server "$@" ;;
    *) exec "$@" ;;
esac
