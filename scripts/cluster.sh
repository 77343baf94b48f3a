#!/usr/bin/env bash
# Runs three corelog brokers and a controller on this machine, until Ctrl-C.
#   scripts/cluster.sh [--dir DIR] [--port PORT] [--override KEY=VALUE]...
#     --dir DIR             keeps properties, logs and data there for the next run (default: a temporary directory, removed)
#     --port PORT           the first of seven ports: three brokers, the controller, three for /metrics and the console (default: 9092)
#     --override KEY=VALUE  a property of all nodes

# shellcheck disable=SC2317,SC2015 # functions are called by await and by the trap
set -euo pipefail
here=$(dirname "$(readlink -f "$0")")
# shellcheck source=scripts/corelog-env.sh
. "$here/corelog-env.sh"
readonly host=127.0.0.1 start_seconds=180 stop_seconds=30
dir='' temporary='' port=9092 overrides=() pids=() # node 0 is the controller

fail() { echo "cluster.sh: $*" >&2; exit 1; }
listens() { (: <>"/dev/tcp/$host/$1") 2>/dev/null; }
runs() { kill -0 "${pids[$1]}" 2>/dev/null; }

read_arguments() {
  while [ $# -gt 0 ]; do
    case $1 in
      -h | --help) sed -n '2,/^$/s/^# //p' "$0"; exit ;;
      --dir | --port | --override) [ -n "${2:-}" ] || fail "$1 needs a value" ;;&
      --dir) dir=$(realpath -m -- "$2"); [[ $dir != *[,\\]* ]] || fail "--dir cannot contain a comma or a backslash" ;;
      --port) port=$2; [[ $port =~ ^[1-9][0-9]{0,4}$ && $port -le 65529 ]] || fail "--port takes 1 to 65529, not $port" ;;
      --override) overrides+=("$2"); [[ $2 == ?*=* ]] || fail "--override takes KEY=VALUE" ;;
      *) fail "unknown argument $1; see --help" ;;
    esac
    shift 2
  done
}

properties() { # NODE; log.dirs is relative because properties files are read as Latin-1
  printf '%s\n' "node.id=$1" "log.dirs=data" "controller.quorum.bootstrap.servers=$host:$((port + 3))" \
    controller.listener.names=CONTROLLER default.replication.factor=3 min.insync.replicas=2
  if [ "$1" = 0 ]; then
    printf '%s\n' process.roles=controller "listeners=CONTROLLER://$host:$((port + 3))" corelog.admin.listener=
  else
    printf '%s\n' process.roles=broker "listeners=PLAINTEXT://$host:$((port + $1 - 1))" "corelog.admin.listener=$host:$((port + 3 + $1))"
  fi
  printf '%s\n' "${overrides[@]}"
}

start_node() { # NODE
  local format=("$corelog" storage format)
  [ "$1" != 0 ] || format+=(--standalone)
  mkdir -p "$dir/node-$1"
  cd "$dir/node-$1"
  properties "$1" >server.properties
  [ -e data/meta.properties ] || "${format[@]}" --cluster-id="$(<../cluster-id)" -c server.properties >>log 2>&1 ||
    fail "node $1 could not be formatted:"$'\n'"$(tail -n 10 log)"
  # In its own session, so that Ctrl-C does not stop the controller before the brokers; it still ends with this script.
  setsid setpriv --pdeathsig KILL "$corelog" server.properties >>log 2>&1 </dev/null 9>&- &
  pids[$1]=$!
}

healthy() ( # BROKER
  exec 3<>"/dev/tcp/$host/$((port + 3 + $1))" && printf 'GET /health HTTP/1.0\r\n\r\n' >&3 &&
    read -r -t 5 _ status _ <&3 && [ "$status" = 200 ]
) 2>/dev/null

await() { # NODE COMMAND...
  local end=$((SECONDS + start_seconds))
  until "${@:2}"; do
    runs "$1" && [ "$SECONDS" -lt "$end" ] || fail "node $1 did not start:"$'\n'"$(tail -n 10 "$dir/node-$1/log")"
    sleep 0.2
  done
}

stop_nodes() { # NODE...
  local node end=$((SECONDS + stop_seconds))
  for node; do [ -z "${pids[node]:-}" ] || kill "${pids[node]}" 2>/dev/null || true; done
  for node; do
    while [ -n "${pids[node]:-}" ] && runs "$node"; do
      [ "$SECONDS" -lt "$end" ] || kill -KILL "${pids[node]}" || true
      sleep 0.1
    done
  done
}

stop() {
  trap '' INT TERM HUP
  stop_nodes 1 2 3 # a controlled shutdown needs the controller
  stop_nodes 0
  [ -z "$temporary" ] || rm -rf "$dir"
  echo "The cluster is stopped."
}

read_arguments "$@"
for used in $(seq "$port" $((port + 6))); do ! listens "$used" || fail "port $used is in use; choose others with --port"; done
corelog=$(corelog_bin)
corelog=$(realpath "$corelog")
[ -n "$dir" ] || { dir=$(realpath "$(mktemp -d "${TMPDIR:-/var/tmp}/corelog-cluster.XXXXXX")"); temporary=1; }
mkdir -p "$dir"
exec 9>"$dir/lock"
flock -n 9 || fail "another cluster runs in $dir"
# The controller's address is stored in the metadata log.
[ -s "$dir/port" ] || echo "$port" >"$dir/port"
[ "$(<"$dir/port")" = "$port" ] || fail "the cluster in $dir was created with --port $(<"$dir/port")"
trap stop EXIT
trap 'exit 0' INT TERM HUP
[ -s "$dir/cluster-id" ] || "$corelog" storage random-uuid >"$dir/cluster-id"

echo "Starting a controller and three brokers in $dir"
start_node 0
await 0 listens $((port + 3))
for node in 1 2 3; do start_node $node; done
for node in 1 2 3; do
  await $node healthy $node
  echo "  broker $node: $host:$((port + node - 1)), pid ${pids[node]}, http://$host:$((port + 3 + node))/metrics, $dir/node-$node/log"
done
servers=$host:$port,$host:$((port + 1)),$host:$((port + 2))
cat <<EOF
The cluster is ready: bootstrap.servers=$servers
  $corelog topics --bootstrap-server $servers --create --topic demo --partitions 3
  $corelog topics --bootstrap-server $servers --describe
The console: http://$host:$((port + 4))/console/
Ctrl-C stops it.
EOF
wait "${pids[0]}" || true
fail "the controller ended:"$'\n'"$(tail -n 10 "$dir/node-0/log")"
