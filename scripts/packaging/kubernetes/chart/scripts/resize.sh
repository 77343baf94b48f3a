# resize.sh drain COUNT    moves all replicas off the brokers with an id of COUNT or more, and prints the StatefulSet's patch
# resize.sh remove COUNT   unregisters those brokers, once their pods are gone
# A further argument is the first id that a failed upgrade has drained. Of those brokers, the ones that stay take replicas again.
. "${0%/*}/common.sh"
[[ $* =~ ^(drain|remove)\ [1-9][0-9]*(\ [1-9][0-9]*)?$ ]] || fail "usage: resize.sh drain|remove COUNT [FIRST-DRAINED]"
[ -e $run/client.properties ] || write_client_properties
staying=$(for ((n = 0; n < $2 && n < 3; n++)); do echo "$CLUSTER_NAME-$n.$DOMAIN:9094"; done | paste -sd,)
node() { ask 0 "$staying" node "$@" >&2; }

brokers=$(corelog cluster list-endpoints --include-fenced-brokers --bootstrap-server "$staying" --command-config $run/client.properties |
  sed -En 's/^([0-9]+) .*/\1/p')
[ -n "$brokers" ] || fail "The cluster lists no broker."
leaving=
for broker in $brokers; do
  if ((broker >= $2)); then
    leaving+=" $broker"
  elif ((broker >= ${3:-$2})); then
    node drain "$broker" --cancel
  fi
done

if [ "$1" = drain ]; then
  # All drains begin first, so that no replica moves to a broker that leaves next.
  begun=
  for broker in $leaving; do
    if ! node drain "$broker" --dry-run; then
      for other in $begun; do node drain "$other" --cancel; done
      fail "The cluster cannot do with $2 brokers. No broker was removed.${begun:+ Replicas may already have moved off these brokers:$begun}"
    fi
    node drain "$broker" --timeout 1 &>/dev/null || true
    begun+=" $broker"
  done
fi
for broker in $leaving; do node "$1" "$broker"; done
[ "$1" != drain ] ||
  printf '{"metadata":{"annotations":{"corelog/brokers":"%d","corelog/drained":"%d brokers at %(%s)T"}},"spec":{"replicas":%d}}\n' "$2" "$2" -1 "$2"
