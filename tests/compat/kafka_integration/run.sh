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

# Prints the lines of the list whose tests come from the jars of that release.
tests_of() {
  local older='^(clients\.|streams\.|server.quota.CustomQuota)'
  if [ "$1" = 4.3.1 ]; then grep -E "$older" "$list"; else grep -vE "$older|^$" "$list"; fi
}

build() {
  local from=$here/releases/$1 jars=$tools/$1 classes=$OUT/classes/$1
  if ! cmp -s "$from/pom.xml" "$jars/pom.xml"; then
    rm -rf "$jars"
    mvn -q -B -f "$from/pom.xml" dependency:copy-dependencies -DoutputDirectory="$jars"
    cp "$from/pom.xml" "$jars/pom.xml"
  fi
  find "$here/src" "$from" -name '*.java' -exec javac -J-XX:TieredStopAtLevel=1 -proc:none -nowarn -cp "$jars/*" -d "$classes" {} +
  rm "$classes/kafka/server/KafkaBroker.class"
  mkdir -p "$classes/META-INF/services"
  echo external.Runner >"$classes/META-INF/services/org.junit.jupiter.api.extension.Extension"
}

run() {
  local jars="$tools/$1/*" classes=$OUT/classes/$1 needs_new_jvm=3 code=3 host agent=("$tools/$1"/mockito-core-*.jar)
  local java=(java -Xmx1500m -Xmn200m -Xss4m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=160m
    "-Djava.io.tmpdir=$OUT/tmp" "-Dlog4j2.configurationFile=$here/../../harness/log4j2.xml" -Dlevel=ERROR
    "-Djava.security.krb5.conf=$KRB5_CONFIG" --add-opens=java.security.jgss/sun.security.krb5=ALL-UNNAMED
    -Dkeystore.pkcs12.{keyPbe,certPbe,mac}IterationCount=100)
  while [ $code -eq $needs_new_jvm ]; do
    rm -rf "$OUT"/tmp/*
    host='' code=0
    if [ "${BROKER:-}" = apache-kafka ]; then
      "${java[@]}" -cp "$jars:$classes" external.KafkaHost >>"$OUT/kafka.log" 2>&1 & host=$!
    fi
    "${java[@]}" "-javaagent:${agent[0]}" -cp "$classes:$jars" external.Runner "$OUT/list-$1.txt" >>"$OUT/jvm.log" 2>&1 </dev/null || code=$?
    [ -z "$host" ] || { kill -9 "$host"; wait "$host" 2>/dev/null || true; }
  done
  return $code
}

releases=(4.4.0 4.3.1)
if [ -z "${IN_NAMESPACE:-}" ]; then
  [ "${BROKER:-}" = apache-kafka ] || [ -x "$CORELOG_BIN" ] || { echo "run.sh: build $CORELOG_BIN first" >&2; exit 2; }
  mkdir -p "$OUT/tmp"; rm -f "$OUT/stop"; touch "$OUT"/{results,ended}.txt
  for release in "${releases[@]}"; do
    if tests_of "$release" >"$OUT/list-$release.txt"; then build "$release"; fi
  done
  # Some tests connect to fixed ports and invented hosts, so they get only a loopback interface. All nodes end with the script.
  IN_NAMESPACE=1 exec unshare --net --mount --pid --mount-proc --kill-child "$here/run.sh" "$list"
fi

ip link set lo up
mount -t tmpfs -o size=4g none "$OUT/tmp"
mount -t tmpfs none /var/lib/krb5kdc
export KRB5_CONFIG=$here/krb5.conf KRB5_KDC_PROFILE=$here/krb5.conf
/usr/sbin/kdb5_util create -s -P dummy >/dev/null
/usr/sbin/krb5kdc
cd "$OUT/tmp"
code=0
for release in "${releases[@]}"; do
  [ ! -s "$OUT/list-$release.txt" ] || run "$release" || code=$?
done

cut -c1-4 "$OUT/results.txt" | sort | uniq -c
echo "The reasons are in $OUT/log.txt"
unknown=$(sed -n 's/^FAIL //p' "$OUT/results.txt" | sed 's,/.*,,' | sort -u | grep -vxFf <(cut -f1 "$here/failures.tsv") || true)
[ -z "$unknown" ] || printf 'Failed, and not in failures.tsv:\n%s\n' "$unknown"
[ $code -eq 0 ] && [ -z "$unknown" ] && grep -q ^PASS "$OUT/results.txt"
