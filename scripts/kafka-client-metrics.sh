#!/usr/bin/env bash
# Lists, describes, alters and deletes subscriptions to client metrics.
set -euo pipefail
# shellcheck source=scripts/corelog-env.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/corelog-env.sh"
bin=$(corelog_bin)
exec "$bin" client-metrics "$@"
