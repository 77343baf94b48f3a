#!/usr/bin/env bash
# Lists, describes and deletes streams groups, and resets their offsets.
set -euo pipefail
# shellcheck source=scripts/corelog-env.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/corelog-env.sh"
bin=$(corelog_bin)
exec "$bin" streams-groups "$@"
