#!/usr/bin/env bash
# Prints records as JSON, with the flags of Confluent's kafka-avro-console-consumer.
set -euo pipefail
# shellcheck source=scripts/corelog-env.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/corelog-env.sh"
bin=$(corelog_bin)
exec "$bin" avro-console-consumer "$@"
