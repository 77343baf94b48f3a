#!/usr/bin/env bash
# Runs three brokers and their controllers in network namespaces under kills, freezes and cuts, with Apache Kafka's clients.
# Fails on lost, doubled or reordered records, partly visible or hanging transactions, and unequal replicas.
#   scripts/dev/cluster-faults.sh                            five minutes: two corelog brokers beside one of Apache Kafka
#   scripts/dev/cluster-faults.sh --seconds 1800 --seed 7    --help lists the options
# Needs root or user namespaces; the machine's own network is not changed. CORELOG_BIN is the broker (the release build).
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}"); export CARGO_TARGET_DIR=$target PYTHONDONTWRITEBYTECODE=1
python=$target/test-tools/venv/bin/python
if [ ! -x "$python" ] || [ ! -d "$target/test-tools/kafka" ] || [ ! -x "${CORELOG_BIN:-$target/release/corelog}" ]; then
  scripts/test.sh clients scenarios/cluster/test_cluster_faults.py -k checker # builds and fetches what is missing
fi
cd tests
exec "$python" -m harness.cluster_faults "$@"
