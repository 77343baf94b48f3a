#!/usr/bin/env bash
# Browses a metadata snapshot or log like a file system.
set -euo pipefail
# shellcheck source=scripts/corelog-env.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/corelog-env.sh"
bin=$(corelog_bin)
exec "$bin" metadata-shell "$@"
