#!/usr/bin/env bash
# Compares the batch checksums of all replicas, and reports how far behind the slowest is.
set -euo pipefail
# shellcheck source=scripts/corelog-env.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/corelog-env.sh"
bin=$(corelog_bin)
exec "$bin" replica-verification "$@"
