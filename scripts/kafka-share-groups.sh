#!/usr/bin/env bash
# Lists, describes and deletes share groups, and resets their start offsets.
set -euo pipefail
# shellcheck source=scripts/corelog-env.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/corelog-env.sh"
bin=$(corelog_bin)
exec "$bin" share-groups "$@"
