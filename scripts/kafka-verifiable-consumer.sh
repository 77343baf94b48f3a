#!/usr/bin/env bash
# Consumes in a group and prints rebalances, records and commits as JSON events.
set -euo pipefail
# shellcheck source=scripts/corelog-env.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/corelog-env.sh"
bin=$(corelog_bin)
exec "$bin" verifiable-consumer "$@"
