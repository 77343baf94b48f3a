#!/usr/bin/env bash
# Measures the time from producing a record to consuming it.
set -euo pipefail
# shellcheck source=scripts/corelog-env.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/corelog-env.sh"
bin=$(corelog_bin)
exec "$bin" e2e-latency "$@"
