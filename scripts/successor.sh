#!/usr/bin/env bash
# Linked under the names of Kafka's scripts that need Java or were removed: prints what to use instead.
set -euo pipefail
# shellcheck source=scripts/corelog-env.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/corelog-env.sh"
bin=$(corelog_bin)
exec -a "${0##*/}" "$bin" "$@"
