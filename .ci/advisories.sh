#!/usr/bin/env bash
# Known vulnerabilities of the dependencies. It fails if the database, which is on GitHub, cannot be fetched.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

need_linters
cargo deny check advisories
