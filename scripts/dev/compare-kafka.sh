#!/usr/bin/env bash
# Compares the jars of a release of Apache Kafka with corelog: messages and records, APIs, errors, features, keys and tools' flags.
#   scripts/dev/compare-kafka.sh 4.4.0    prints each difference that docs/reference/DIFFERENCES.md does not name, and fails if there is one
# CORELOG_BIN is the program to compare (the release build).
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/../.."
release=${1:?name a release of Apache Kafka, such as 4.4.0}
target=$(realpath -m "${CARGO_TARGET_DIR:-target}"); export CARGO_TARGET_DIR=$target PYTHONDONTWRITEBYTECODE=1
python=$target/test-tools/venv/bin/python
[ -x "$python" ] || { echo "The test tools are missing: run scripts/test.sh clients once to fetch them" >&2; exit 1; }
mvn -q -B -f tests/harness/pom.xml -Dkafka.version="$release" dependency:copy-dependencies -DincludeScope=runtime \
  -DoutputDirectory="$target/test-tools/kafka-$release"
cd tests && exec "$python" -m harness.release_comparison "$release"
