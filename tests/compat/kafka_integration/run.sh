#!/usr/bin/env bash
# Runs Apache Kafka's integration tests against nodes in other processes (README.md).
#   run.sh [LIST]
set -euo pipefail
here=$(realpath "$(dirname "$0")")
target=$(realpath -m "${CARGO_TARGET_DIR:-$here/../../../target}")
tools=$target/test-tools/kafka-integration
list=$(realpath "${1:-$here/classes.txt}")
OUT=$(realpath -m "${OUT:-$target/kafka-integration/$(date +%Y%m%d-%H%M%S)}")
CORELOG_BIN=$(realpath -m "${CORELOG_BIN:-$target/release/corelog}")
export OUT CORELOG_BIN

build() {
  if ! cmp -s "$here/pom.xml" "$tools/pom.xml"; then
    rm -rf "$tools"
    mvn -q -B -f "$here/pom.xml" dependency:copy-dependencies -DoutputDirectory="$tools/jars"
    cp "$here/pom.xml" "$tools/pom.xml"
  fi
  find "$here/src" -name '*.java' -exec javac -proc:none -nowarn -cp "$tools/jars/*" -d "$OUT/classes" {} +
  rm "$OUT/classes/kafka/server/KafkaBroker.class"
  mkdir -p "$OUT/classes/META-INF/services"
  echo external.Runner >"$OUT/classes/META-INF/services/org.junit.jupiter.api.extension.Extension"
}

if [ -z "${IN_NAMESPACE:-}" ]; then
  [ "${BROKER:-}" = apache-kafka ] || [ -x "$CORELOG_BIN" ] || { echo "run.sh: build $CORELOG_BIN first" >&2; exit 2; }
  mkdir -p "$OUT/tmp"; rm -f "$OUT/stop"; touch "$OUT/results.txt"
  build
  # Some tests connect to fixed ports and invented hosts, so they get only a loopback interface. All nodes end with the script.
  IN_NAMESPACE=1 exec unshare --net --mount --pid --mount-proc --kill-child "$here/run.sh" "$list"
fi

ip link set lo up
mount -t tmpfs -o size=4g none "$OUT/tmp"
cd "$OUT/tmp"
java=(java -Xmx1500m -Xss4m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=160m
  "-Djava.io.tmpdir=$OUT/tmp" "-Dlog4j2.configurationFile=$here/../../log4j2.xml" -Dlevel=ERROR)
readonly NEEDS_NEW_JVM=3
code=$NEEDS_NEW_JVM
while [ $code -eq $NEEDS_NEW_JVM ]; do
  rm -rf "$OUT"/tmp/*
  host='' code=0
  if [ "${BROKER:-}" = apache-kafka ]; then
    "${java[@]}" -cp "$tools/jars/*:$OUT/classes" external.KafkaHost >>"$OUT/kafka.log" 2>&1 & host=$!
  fi
  "${java[@]}" -cp "$OUT/classes:$tools/jars/*" external.Runner "$list" >>"$OUT/jvm.log" 2>&1 </dev/null || code=$?
  [ -z "$host" ] || { kill -9 "$host"; wait "$host" 2>/dev/null || true; }
done

cut -c1-4 "$OUT/results.txt" | sort | uniq -c
echo "The reasons are in $OUT/log.txt"
unknown=$(sed -n 's/^FAIL //p' "$OUT/results.txt" | grep -vxFf <(cut -f1 "$here/failures.tsv") || true)
[ -z "$unknown" ] || printf 'Failed, and not in failures.tsv:\n%s\n' "$unknown"
[ $code -eq 0 ] && [ -z "$unknown" ] && grep -q ^PASS "$OUT/results.txt"
