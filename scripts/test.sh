#!/usr/bin/env bash
# Builds and runs the tests. The last lines count what passed, failed and was left out.
#   scripts/test.sh                        the Rust tests, the simulations and the basic scenarios. Needs Rust, git, a C compiler
#                                          and Python, and writes only to the checkout and Cargo's cache
#   scripts/test.sh lint                   only rustfmt, clippy and mypy
# These need further programs. They list what they would install and ask, unless the next argument is --yes:
#   scripts/test.sh all                    what CI runs: all kinds of tests, with fixed seeds
#   scripts/test.sh long                   also the slow variants, the timed bench and the peers' long lists, with a fresh seed.
#                                          It takes hours: run it for a release, and after a change to what these test
#   scripts/test.sh quick                  the unit tests and the main scenarios on the debug build, in five minutes
#   scripts/test.sh quick ARGS...          only these scenarios on the debug build, which is rebuilt incrementally
#   scripts/test.sh clients [ARGS...]      only the scenarios with real clients; ARGS go to pytest (tests/README.md)
#   scripts/test.sh packages [ARGS...]     only the files of a release, the images under Podman, install.sh --home and promtool
#   scripts/test.sh kubernetes [ARGS...]   only the chart and the pods, on a Kubernetes of one node
#   BROKER=apache-kafka scripts/test.sh clients    the same scenarios on Apache Kafka, to prove the scenarios
# A suite that cannot run, and a test that is ignored or skipped, is a failure.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1
usage() { sed -n '2,/^set /s/^# //p' scripts/test.sh; }
only=${1:-basic}; [ $# -eq 0 ] || shift
case $only in
  basic | all | quick | clients | packages | kubernetes | lint) ;;
  long) export LONG=1 SEED=${SEED:-$((RANDOM * 32768 + RANDOM))}; echo "SEED=$SEED" ;;
  -h | --help) usage; exit ;;
  *) usage >&2; exit 2 ;;
esac
may_install=${CI:-}; if [ "${1:-}" = --yes ]; then may_install=1; shift; fi
export LC_ALL=C.UTF-8 CARGO_TERM_COLOR=never PYTHONDONTWRITEBYTECODE=1 DEBIAN_FRONTEND=noninteractive
target=$(realpath -m "${CARGO_TARGET_DIR:-target}"); export CARGO_TARGET_DIR=$target
tools=$target/test-tools; logs=$target/test-logs; rm -rf "$logs"; mkdir -p "$tools" "$logs"
case $only in basic | all | long) export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0 ;; esac # builds sooner
passed=0 failed=0 began=$SECONDS
ulimit -n "$(ulimit -Hn)"
# Scenarios often wait, so one file per CPU and one more run at once, as far as each has 4 GiB for its JVMs.
workers=${WORKERS:-$(awk -v most=$(($(nproc) + 1)) '/^MemTotal/ {n = int($2 / 2^22); n = n < most ? n : most; print n < 1 ? 1 : n}' /proc/meminfo)}

say() { printf '== %4d s  %s\n' $((SECONDS - began)) "$*"; }
# timed NAME COMMAND...: steps overlap, so the summary also has the CPU time of each. Call it in a subshell, which has no other jobs.
timed() {
  local TIMEFORMAT="%0R %0U %0S $1"; shift
  { time "$@" 2>&3 3>&-; } 3>&2 2>>"$logs/times"
}
# count SUITE PASSED FAILED
count() { passed=$((passed + $2)) failed=$((failed + $3)); summary+=("$(printf '%-28s %4d passed, %d failed' "$1" "$2" "$3")"); }
summary=() left_out=()
finish() {
  awk '$1 > 4 {s = $1; cpu = $2 + $3; sub(/^[0-9]+ [0-9]+ [0-9]+ /, ""); printf "%-28s %4d s, %4d s of CPU\n", $0, s, cpu}' "$logs/times"
  printf '\n'; printf '%s\n' "${summary[@]}"; say "done"
  [ ${#left_out[@]} -eq 0 ] || printf 'left out: %s\n' "${left_out[@]}"
  echo "$passed passed, $failed failed"
  [ "$failed" -eq 0 ] && [ "$passed" -gt 0 ]; exit
}
# start NAME COMMAND...: runs a job in the background, with its output in a log
declare -A job
start() { timed "$@" >"$logs/${1// /-}.log" 2>&1 & job[$1]=$!; }
# start_when_idle NAME PROGRAM...: for a job without deadlines, which gets the CPU time that others leave unused
start_when_idle() { start "$1" setpriv --pdeathsig TERM chrt --idle 0 "${@:2}"; }
trap 'jobs -p | xargs -r kill 2>/dev/null' EXIT
report_failure() { tail -100 "$logs/${1// /-}.log"; count "$1" 0 1; }
succeeded() { say "$1"; wait "${job[$1]}" || { report_failure "$1"; false; }; }
# require NAME...: waits for jobs without which nothing further can run
require() { local name; for name; do succeeded "$name" || finish; done; }
# collect NAME...: waits for jobs, and counts each as one test
collect() { local name; for name; do ! succeeded "$name" || count "$name" 1 0; done; }
# step NAME COMMAND...: a required job in the foreground, where Ctrl-C reaches it
step() { say "$1"; (timed "$@") >"$logs/${1// /-}.log" 2>&1 || { report_failure "$1"; finish; }; }
has() { command -v "$1" >/dev/null; }

missing_packages() { # Debian packages of the commands that are missing
  local want=()
  has kcat || want+=(kcat)
  has mosquitto || has /usr/sbin/mosquitto || want+=(mosquitto)
  has mosquitto_pub || want+=(mosquitto-clients)
  has make || want+=(make)
  has strace || want+=(strace)
  has g++ || want+=(g++)
  [ -e /usr/include/zstd.h ] && [ -e /usr/include/zlib.h ] && [ -e /usr/include/openssl/ssl.h ] || want+=(libzstd-dev zlib1g-dev libssl-dev) # for librdkafka's own tests
  has curl || want+=(curl ca-certificates)
  has openssl || want+=(openssl)
  has chromium || want+=(chromium)
  has rpmbuild || want+=(rpm)
  [ -x /usr/sbin/debootstrap ] || want+=(debootstrap)
  has ip || want+=(iproute2)
  has mkfs.xfs || [ "$(id -u)" -ne 0 ] || want+=(xfsprogs) # disks of their own, for scenarios that root can run
  has systemd-nspawn || [ "$(id -u)" -ne 0 ] || want+=(systemd-container)
  if [ "$(id -u)" -eq 0 ]; then # for the images and for Kubernetes
    has podman && has runc && [ -x /usr/lib/podman/netavark ] && [ -x /usr/lib/podman/aardvark-dns ] || want+=(podman runc netavark aardvark-dns)
    has iptables || want+=(iptables)
    has nft || want+=(nftables)
  fi
  [ -x /usr/sbin/krb5kdc ] && [ -x /usr/sbin/kadmin.local ] && has kinit || want+=(krb5-kdc krb5-admin-server krb5-user)
  compgen -G '/usr/lib/*/sasl2/libgssapiv2.so*' >/dev/null || want+=(libsasl2-modules-gssapi-mit) # Kerberos for kcat
  /usr/bin/python3 -c 'import gssapi' 2>/dev/null || want+=(python3-gssapi) # and for kafka-python
  echo "${want[*]}"
}
install_packages() {
  [ $# -gt 0 ] || return 0
  local root=(); [ "$(id -u)" -eq 0 ] || root=(sudo)
  "${root[@]}" apt-get update -q && "${root[@]}" apt-get install -y -q --no-install-recommends "$@"
}
refuse() { echo "test.sh: $*" >&2; exit 2; }
# require_version NAME OLDEST COMMAND...: the first number that the command prints is the version
require_version() {
  local found; found=$("${@:3}" 2>/dev/null | grep -oE '[0-9]+(\.[0-9]+)*' | head -1)
  printf '%s\n' "$2" "${found:-0}" | sort -CV || refuse "install $1 $2 or newer first (found: ${found:-none})"
}
# confirm PACKAGES: checks for what the script cannot install, and asks before anything is written outside the checkout
confirm() {
  require_version Go 1.27 go version
  require_version JDK 25 javac -version
  require_version Maven 3.10 mvn --version
  require_version Node.js 26 node --version
  has micromamba || has mamba || has conda || refuse "install micromamba, mamba or conda first: MinIO comes from conda-forge"
  [ -z "$1" ] || has apt-get || refuse "install what these Debian packages contain first: $1"
  [ -n "$1" ] || [ ! -d "$tools/kafka" ] || return 0
  echo "These tests install:"
  [ -z "$1" ] || echo "- with apt-get, as root: $1"
  echo "- into $tools: Apache Kafka, client libraries, MinIO, mdBook, Prometheus, Kubernetes, Helm and, for root, Docker Compose"
  echo "  and a minimal Debian."
  echo "  Maven, Go, npm and conda keep their caches in your home directory."
  [ -z "$may_install" ] || return 0
  local answer=''; [ ! -t 0 ] || read -rp "Go on? [y/N] " answer
  [[ $answer == [yY]* ]] || refuse "nothing was installed. To agree in advance: scripts/test.sh $only --yes"
}
python_packages() {
  [ "$("$tools/venv/bin/python" --version 2>/dev/null)" = "$(python3 --version)" ] || python3 -m venv --clear "$tools/venv" || return
  cmp -s tests/requirements.txt "$tools/venv/installed" && return
  "$tools/venv/bin/python" -m pip install -q --no-cache-dir --disable-pip-version-check -r tests/requirements.txt && cp tests/requirements.txt "$tools/venv/installed"
}
tiered_storage_plugin() { # for the Java brokers of mixed clusters
  cmp -s tests/stores/pom.xml "$tools/tiered-storage/pom.xml" && return
  mvn -q -B -f tests/stores/pom.xml dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$tools/tiered-storage" &&
    cp tests/stores/pom.xml "$tools/tiered-storage/pom.xml"
}
kafka_jars() { # the tools (and the broker) of Apache Kafka, and sources, which serve as real text
  tiered_storage_plugin || return
  cmp -s tests/harness/pom.xml "$tools/kafka/pom.xml" && return
  rm -rf "$tools/kafka" "$tools/kafka-sources"
  mvn -q -B -f tests/harness/pom.xml dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$tools/kafka" || return
  mvn -q -B -f tests/harness/pom.xml dependency:copy-dependencies -DincludeScope=runtime -Dclassifier=sources \
    -DexcludeArtifactIds=kafka-streams,rocksdbjni -Dmdep.failOnMissingClassifierArtifact=false -DoutputDirectory="$tools/kafka-sources" || return
  local release
  for release in 3.9.1 4.4.0; do # the oldest that directories are taken over from, and that of the Java nodes
    rm -rf "$tools/kafka-$release"
    mvn -q -B -f tests/harness/pom.xml -Dkafka.version=$release dependency:copy-dependencies -DincludeScope=runtime \
      -DoutputDirectory="$tools/kafka-$release" || return
  done
  cp tests/harness/pom.xml "$tools/kafka/pom.xml"
}
object_stores() { tests/stores/install.sh "$tools"; } # MinIO, and Azurite for the long tests
install_mdbook() { # builds the manual's site
  [ -x "$tools/mdbook/bin/mdbook" ] ||
    "$(command -v micromamba || command -v mamba || command -v conda)" create -y -q -p "$tools/mdbook" --override-channels -c conda-forge mdbook=0.5.2
}
avro_jar() { # the judge of Avro's verdicts; Kafka's jars have its dependencies
  [ ! -f "$tools/avro/avro-1.12.2.jar" ] || return 0
  rm -rf "$tools/avro"
  mvn -q -B -f tests/harness/pom.xml dependency:copy -Dartifact=org.apache.avro:avro:1.12.2 -DoutputDirectory="$tools/avro"
}
librdkafka() { # its C code is not optimized, which takes a third of the time; CFLAGS must not reach the broker's build
  CFLAGS="-O0 -g0" CARGO_PROFILE_RELEASE_OPT_LEVEL=1 cargo build --release -p corelog-clients --target-dir "$tools/librdkafka"
}
franz_go() {
  (cd tests/clients/franz-go && go build -o "$tools/franz-go" . && go build -o "$tools/franz-go-kerberos" ./kerberos)
}
mqtt_js() {
  cmp -s tests/clients/mqtt-js/package-lock.json "$tools/mqtt-js/installed" && return
  mkdir -p "$tools/mqtt-js" && cp tests/clients/mqtt-js/package*.json "$tools/mqtt-js" || return
  env -C "$tools/mqtt-js" npm ci --no-audit --no-fund --ignore-scripts && cp tests/clients/mqtt-js/package-lock.json "$tools/mqtt-js/installed"
}

# rust_tests SUITE ARGS...: runs cargo test and counts; ignored tests count as failed
rust_tests() {
  local suite=$1 log=$logs/$1.log code; shift; say "$suite"
  (timed "$suite" "${with_clippy[@]}" cargo test --no-fail-fast "$@") >"$log" 2>&1; code=$?
  local counts; counts=$(awk '/^test result:/ {p += $4; f += $6; i += $8} END {print p + 0, f + i}' "$log")
  local p=${counts% *} f=${counts#* }
  [ "$code" -eq 0 ] || [ "$f" -gt 0 ] || f=1 # it did not build, or a test ended the process
  [ $((p + f)) -gt 0 ] || f=1
  if [ "$f" -gt 0 ]; then grep -E '^error|^test .* \.\.\. (FAILED|ignored)|panicked at' -A4 "$log" | tail -150; fi
  count "$suite" "$p" "$f"
}
# bench NAME ARGS...: a short campaign (bench/README.md), beside which nothing may run.
# The bench is the debug build: what counts is that it is the same as when recorded.
bench() {
  say "$1"
  (timed "$1" "$target/debug/bench" "${@:2}" --binary "$target/release/corelog" --dir "$tools") >"$logs/${1// /-}.log" 2>&1 ||
    { report_failure "$1"; return; }
  count "$1" 1 0
}
lint_tools() { { cargo fmt --version && cargo clippy --version; } || rustup component add rustfmt clippy; }
# start_lint CLIPPY-ARGS...
start_lint() {
  start_when_idle rustfmt cargo fmt --all --check
  start_when_idle clippy "${with_clippy[@]}" tests/lint/clippy.py "$@"
  start_when_idle mypy "$tools/venv/bin/mypy" --config-file tests/lint/mypy.ini
}
# start_kafka_tests LIST: these have deadlines, so they keep the normal priority. They mostly wait.
start_kafka_tests() {
  start kafka-integration env OUT="$logs/kafka-integration" setpriv --pdeathsig KILL tests/compat/kafka_integration/{run.sh,"$1"}
}
start_packaging() { # the release has the chart, so it needs Helm
  start_when_idle packaging bash -c 'tests/kubernetes/prepare.sh "$0" && tests/packages/prepare.sh "$0" "$1"' "$tools" "$target/release/corelog"
}
# kubernetes_tests ARGS...: in one process, because two nodes at once would starve each other
kubernetes_tests() { workers=0 scenarios kubernetes -o testpaths=kubernetes "$@"; }
# scenario_tools: builds the clients, and waits for what is fetched in the background
scenario_tools() {
  step "librdkafka" librdkafka
  step "franz-go" franz_go
  step "MQTT.js" mqtt_js
  require "python packages" "Apache Kafka tools" "object stores"
  start "old clients" tests/clients/old/install.sh "$tools"
  [ -z "${LONG:-}" ] || step "kafka-python's tests" tests/compat/install.sh "$tools" kafka-python
  step "mdBook" install_mdbook
  step "Avro" avro_jar
  step "JVM archives" env -C tests python3 -m harness.jvm "$tools"/kafka{,-3.9.1,-4.4.0}
  require "old clients"
  step "registry clients" tests/clients/registry/install.sh "$tools"
}
# with_folder ARGUMENT: scenarios/test_groups.py stands for that file in the folder of its subject
with_folder() {
  local file=${1%%::*}
  [[ $1 == scenarios/test_* ]] && file=$(cd tests && compgen -G "scenarios/*/${file#*/}") && set -- "$file${1#*.py}"
  printf '%s' "$1"
}
# scenarios SUITE ARGS...: runs pytest and counts; skipped scenarios count as failed
scenarios() {
  local suite=$1 report=$logs/$1.xml arguments=() word; shift; say "$suite"; rm -f "$report"
  for word; do arguments+=("$(with_folder "$word")"); done
  (cd tests && CORELOG_CHECK_INVARIANTS=1 LEFT_OUT=$logs/$suite.left-out timed "$suite" "$tools/venv/bin/python" -m pytest \
    -n "$workers" --dist loadfile --junitxml "$report" --durations=25 "${arguments[@]}") 2>&1 | tee "$logs/$suite.log"
  local counts; counts=$(python3 - "$report" <<'PY' || echo "0 1"
import sys, xml.etree.ElementTree as tree
suite = tree.parse(sys.argv[1]).getroot().find("testsuite")
n = {key: int(suite.get(key)) for key in ("tests", "failures", "errors", "skipped")}
bad = n["failures"] + n["errors"] + n["skipped"]
print(max(n["tests"] - bad, 0), bad if n["tests"] else 1)
PY
  )
  count "$suite" "${counts% *}" "${counts#* }"
  [ ! -f "$logs/$suite.left-out" ] || mapfile -t -O ${#left_out[@]} left_out <"$logs/$suite.left-out"
}
# start_simulations ARGS...: the arguments are for the main run of the cluster simulation
start_simulations() {
  start_when_idle simulation "$target/release/simulation" "$@" # tests/simulation/README.md
  start_when_idle simulation-tiered "$target/release/simulation" --situation tiered --seeds 20
  start_when_idle simulation-mqtt "$target/release/simulation" --situation mqtt --seeds 20
  # These found faults in campaigns.
  start_when_idle simulation-found bash -c 'for seed; do "$0" --seed "$seed" || exit; done' "$target/release/simulation" 8101035 8200335 81000251 81005060 81005835 81006279 83000553 112005568 113006284 122001680 122006777 123003377 131015495 132008111 132012291 132013267 132017489 132018897
  start_when_idle simulation-counts "$target/release/simulation" --counts
  start_when_idle quorum "$target/release/quorum-simulation" # tests/quorum/README.md
}

# Always the same packages: fewer would give dependencies other features, and the broker would be compiled again.
workspace=(--workspace --exclude corelog-clients)
# At a low priority, on the CPU time that the other steps leave unused.
start_release_build() {
  local programs=(--bin corelog --bin simulation --bin quorum-simulation)
  [[ $only == basic || $only == clients ]] || programs+=(--bin bench) # the packages have it
  start "release build" nice cargo build --release "${workspace[@]}" "${programs[@]}"
}
with_clippy=()
# The Rust tests and the debug programs. The build is the same with and without `all`, and includes Clippy's checks.
debug_build() {
  ! cargo clippy --version >/dev/null 2>&1 || # clippy.py judges the findings, so none stops the build
    with_clippy=(env CLIPPY_ARGS=--cap-lints=warn RUSTC_WORKSPACE_WRAPPER="$PWD/tests/lint/rustc-with-clippy.sh")
  step "debug build" "${with_clippy[@]}" cargo build "${workspace[@]}" --bins --tests
}

# Python 3.15 has no wheel of lz4 yet.
require_version Python "$(cat .python-version)" python3 --version
python3 -c 'import ensurepip' 2>/dev/null || refuse "install Python's venv module first (Debian: python3-venv)"
case $only in basic | lint) ;; *) missing=$(missing_packages); confirm "$missing" ;; esac
exec </dev/null
if [ "$only" = lint ]; then
  step "python packages" python_packages; step "lint tools" lint_tools
  start_lint; collect rustfmt clippy mypy; finish
fi
if [ "$only" = basic ]; then
  start "python packages" python_packages
  start_release_build
  debug_build
  rust_tests rust "${workspace[@]}"
  require "release build" "python packages"
  start_simulations --seeds 350
  scratch=$(mktemp -d) # not in the checkout, whose path can be too long for a socket
  BASIC=1 scenarios clients --basetemp "$scratch" "$@"
  if [ "$failed" -eq 0 ]; then chmod -R u+rwX "$scratch"; rm -rf "$scratch"; else say "the scenarios' files are in $scratch"; fi
  collect simulation{,-tiered,-mqtt,-found,-counts} quorum
  left_out+=("most seeds of the simulation, the packages, the bench's counts and the lint checks: scripts/test.sh all")
  finish
fi
[ "$only" = quick ] || start_release_build
# shellcheck disable=SC2086 # a list of names
step "Debian packages" install_packages $missing
# What is fetched comes while the compiler works.
start "python packages" python_packages
start "Apache Kafka tools" kafka_jars
[[ $only == packages || $only == kubernetes ]] || start "object stores" object_stores
case $only in
  quick)
    # With a test among the targets the features are those of cargo test, so the two share one build.
    step "debug build" cargo build "${workspace[@]}" --bin corelog --test structure
    if [ $# -eq 0 ]; then
      rust_tests rust "${workspace[@]}" --lib --test structure --test local_client
      set -- scenarios/test_{clients,transactions,cluster_admin,admin_listener,console_access,authorization,sasl,logging}.py
    fi
    scenario_tools
    CORELOG_BIN=$target/debug/corelog scenarios clients "$@"; finish ;;
  packages)
    require "release build" "python packages" "Apache Kafka tools"
    start_packaging; collect packaging; scenarios packages packages "$@"; finish ;;
  kubernetes)
    require "release build" "python packages" "Apache Kafka tools"
    start_packaging; collect packaging; kubernetes_tests "$@"; finish ;;
  clients) scenario_tools; require "release build"; scenarios clients "$@"; finish ;;
esac

step "lint tools" lint_tools
debug_build
scenario_tools
require "release build"
bench "bench counts" campaign bench/campaigns/ci/counts.toml --no-floor --syscalls
if [ "$only" = long ]; then
  bench "timed bench" judge bench/campaigns/ci/{plan,recorded}.toml
  start_when_idle simulation-fresh "$target/release/simulation" --from "$SEED" --seeds 3000
  kafka_tests=classes.txt
else
  left_out+=("the timed bench, fresh seeds and most of Apache Kafka's integration tests: scripts/test.sh long")
  kafka_tests=ci.txt
fi
start_simulations
start_when_idle simulation-overflow "$target/debug/simulation" --from 1001 --seeds 16 # only this build has overflow checks
start_when_idle quorum-overflow "$target/debug/quorum-simulation" --seeds 30
start_packaging
rust_tests rust "${workspace[@]}" # they leave half of the CPU time to the jobs above
start_lint --built
if [ "$(id -u)" -eq 0 ]; then start_kafka_tests $kafka_tests; else left_out+=("Apache Kafka's integration tests: they need root"); fi
scenarios clients "$@"
collect packaging; scenarios packages packages # these mostly wait, so the other checks go on beside them
collect simulation{,-tiered,-mqtt,-found,-overflow,-counts} quorum{,-overflow} rustfmt clippy mypy
for name in simulation-fresh kafka-integration; do [ -z "${job[$name]:-}" ] || collect $name; done
kubernetes_tests # last, because a control plane misses its deadlines on a busy machine
finish
