#!/bin/bash
# Valkey's client also has a variable of its own for the password.
set -euo pipefail

[[ -z ${VALKEYCLI_AUTH-} ]] || export REDISCLI_AUTH=$VALKEYCLI_AUTH
exec redis-cli "$@"
