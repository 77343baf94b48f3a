#!/usr/bin/env bash
# Produces increasing numbers and prints a JSON event for each result.
set -euo pipefail
# shellcheck source=scripts/corelog-env.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/corelog-env.sh"
bin=$(corelog_bin)
exec "$bin" verifiable-producer "$@"
