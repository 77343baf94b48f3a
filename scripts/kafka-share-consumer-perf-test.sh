#!/usr/bin/env bash
# Measures the throughput of share consumers.
set -euo pipefail
# shellcheck source=scripts/corelog-env.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/corelog-env.sh"
bin=$(corelog_bin)
exec "$bin" share-consumer-perf-test "$@"
