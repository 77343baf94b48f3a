#!/usr/bin/env bash
# Rewinds a stopped Kafka Streams application and deletes its internal topics.
set -euo pipefail
# shellcheck source=scripts/corelog-env.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/corelog-env.sh"
bin=$(corelog_bin)
exec "$bin" streams-application-reset "$@"
