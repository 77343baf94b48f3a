#!/usr/bin/env bash
# Sends the same random requests to a fresh Apache Kafka and a fresh corelog and compares the answers, field by field.
#   scripts/dev/differential.sh [SEQUENCES [SEED]]    1,000 sequences, a random seed; fails on an unexplained difference
#   scripts/dev/differential.sh record                records Apache Kafka's responses again, for the short form in the scenarios
# JOBS (2) broker pairs share the sequences; CORELOG_BIN is the binary to test (the release build).
# Intended differences are listed with their reasons in tests/compat/differential/differences.py. A failure names its sequence,
# SEED/NUMBER: `python -m compat.differential compare 1 SEED NUMBER` in tests/ repeats it.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}"); export CARGO_TARGET_DIR=$target PYTHONDONTWRITEBYTECODE=1
python=$target/test-tools/venv/bin/python
[ -x "$python" ] && [ -d "$target/test-tools/kafka" ] || { echo "The test tools are missing: run scripts/test.sh clients once to fetch them"; exit 1; }
cd tests
case ${1:-1000} in
record) exec "$python" -m compat.differential record 130 ;;
*) exec "$python" -m compat.differential compare "${1:-1000}" "${2:-$((RANDOM * 32768 + RANDOM))}" ;;
esac
