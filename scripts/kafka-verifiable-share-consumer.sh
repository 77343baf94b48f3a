#!/usr/bin/env bash
# Consumes in a share group and prints records and acknowledgements as JSON events.
set -euo pipefail
# shellcheck source=scripts/corelog-env.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/corelog-env.sh"
bin=$(corelog_bin)
exec "$bin" verifiable-share-consumer "$@"
