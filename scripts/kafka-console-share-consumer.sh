#!/usr/bin/env bash
# Prints the records of a topic as a member of a share group.
set -euo pipefail
# shellcheck source=scripts/corelog-env.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/corelog-env.sh"
bin=$(corelog_bin)
exec "$bin" console-share-consumer "$@"
