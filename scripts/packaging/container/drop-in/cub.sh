#!/bin/bash
# cub, dub and ub: the checks of Confluent's images that Compose files run.
set -euo pipefail
program=${0##*/}

fail() { echo "$program: $*" >&2; exit 1; }

usage() {
  cat >&2 <<TEXT
usage: $program COMMAND
  kafka-ready BROKERS SECONDS [-b HOST:PORT,...] [-c FILE] [-s PROTOCOL]
  zk-ready ADDRESS SECONDS
  sr-ready | kr-ready | connect-ready | ksql-server-ready | control-center-ready HOST PORT SECONDS
      [--secure] [--ignore_cert] [--username USER --password PASSWORD]
  wait HOST PORT SECONDS | http-ready URL SECONDS | path-wait PATH SECONDS
  ensure VARIABLE | ensure-atleast-one VARIABLE... | path PATH readable|writable|executable|exists
  listeners ADVERTISED_LISTENERS
  template kafka.properties.template FILE | render-template kafka.properties.template
TEXT
  exit 2
}

# retry SECONDS WHAT COMMAND...: the command gets the seconds that are left in $left
retry() {
  [[ $1 =~ ^([0-9]{1,9})(\.[0-9]*|s)?$ ]] || usage
  local end=$((SECONDS + 10#${BASH_REMATCH[1]})) left output
  while :; do
    left=$((end - SECONDS + 1))
    output=$("${@:3}" 2>&1) && return
    [ $SECONDS -lt $end ] || fail "$2 is not ready after $1 s${output:+: $output}"
    sleep 0.2
  done
}

# The node's own properties may stand in for a client's, as with Confluent's tool.
client_properties() {
  [ -z "$config" ] || { cat "$config" && echo; }
  [ -z "$protocol" ] || echo "security.protocol=$protocol"
}

has_brokers() {
  local table found
  table=$(timeout "$left" corelog cluster list-endpoints --bootstrap-server "$servers" --command-config <(client_properties)) || return
  found=$(grep -c '^[0-9]' <<<"$table") || true
  echo "expected $1 brokers, found $found"
  [ "$found" -ge "$1" ]
}

kafka_ready() {
  [[ $# -eq 2 && $1 =~ ^[0-9]+$ ]] || usage
  [[ -z $config || -r $config ]] || fail "cannot read $config"
  [[ -n $servers || -z $config ]] || servers=$(sed -n 's/^ *bootstrap\.servers *[=:] *//p' "$config" | tr -d '\r' | tail -n 1)
  [ -n "$servers" ] || fail "name a broker with -b HOST:PORT; there is no ZooKeeper to ask"
  retry "$2" "$servers" has_brokers "$1"
}

answers() { curl --fail --silent --show-error --output /dev/null --max-time "$left" "${curl_options[@]}" --url "$1"; }
accepts() { nc -z -w "$left" -- "$1" "$2"; }

check_path() {
  case $2 in
    readable) [ -r "$1" ] ;;
    writable) [ -w "$1" ] ;;
    executable) [ -x "$1" ] ;;
    exists | existence) [ -e "$1" ] ;;
    *) usage ;;
  esac || fail "$1 fails the check '$2'"
}

ensure() {
  local name
  for name; do [ -z "$(printenv -- "$name")" ] || return 0; done
  fail "set the variable ${*}"
}

render() {
  [ "${1##*/}" = kafka.properties.template ] || fail "only kafka.properties.template can be rendered; write $1 out with the shell"
  corelog env-properties
}

[ $# -ge 1 ] || usage
command=$1 servers='' config='' protocol='' scheme=http user='' password='' curl_options=() words=()
shift
while [ $# -gt 0 ]; do
  [[ $1 != --*=* ]] || set -- "${1%%=*}" "${1#*=}" "${@:2}"
  case $1 in
    --secure) scheme=https; shift; continue ;;
    --ignore[_-]cert) curl_options+=(--insecure); shift; continue ;;
    -*) [ $# -ge 2 ] || usage ;;
    *) words+=("$1"); shift; continue ;;
  esac
  case $1 in
    -b | --bootstrap*) servers=$2 ;;
    -c | --config) config=$2 ;;
    -s | --security*) protocol=$2 ;;
    -z | --zookeeper*) ;;
    --username) user=$2 ;;
    --password) password=$2 ;;
    *) usage ;;
  esac
  shift 2
done
[ -z "$user" ] || curl_options+=(--user "$user:$password")
set -- "${words[@]}"

case $command:$# in
  kafka-ready:*) kafka_ready "$@" ;;
  zk-ready:2) echo "corelog needs no ZooKeeper" ;;
  sr-ready:3) retry "$3" "$1:$2" answers "$scheme://$1:$2/config" ;;
  kr-ready:3) retry "$3" "$1:$2" answers "$scheme://$1:$2/topics" ;;
  ksql-server-ready:3) retry "$3" "$1:$2" answers "$scheme://$1:$2/info" ;;
  connect-ready:3 | control-center-ready:3) retry "$3" "$1:$2" answers "$scheme://$1:$2/" ;;
  http-ready:2) retry "$2" "$1" answers "$1" ;;
  wait:3) retry "$3" "$1:$2" accepts "$1" "$2" ;;
  path-wait:2) retry "$2" "$1" test -e "$1" ;;
  path:2) check_path "$@" ;;
  ensure:1 | ensure-atleast-one:[1-9]*) ensure "$@" ;;
  listeners:1) sed -E 's#://[^,]*:#://0.0.0.0:#g' <<<"$1" ;;
  template:2) text=$(render "$1"); printf '%s\n' "$text" >"$2" ;;
  render-template:1) render "$1" ;;
  *) usage ;;
esac
