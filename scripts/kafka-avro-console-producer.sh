#!/usr/bin/env bash
# Writes lines of JSON to a topic, with the flags of Confluent's kafka-avro-console-producer.
set -euo pipefail
# shellcheck source=scripts/corelog-env.sh
. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/corelog-env.sh"
bin=$(corelog_bin)
exec "$bin" avro-console-producer "$@"
