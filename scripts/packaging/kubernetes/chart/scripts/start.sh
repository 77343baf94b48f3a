# The container's command: configures the node, checks its volume, waits out DNS caches, and becomes corelog.
. "${0%/*}/common.sh"
. $scripts/volume.sh
trap 'exit 143' TERM # process 1 has no default action
[ -e $run/created ] || echo $EPOCHSECONDS >$run/created

node=$id roles=$ROLE first_voter=1000
[ "$CONTROLLER_PODS" != "$CLUSTER_NAME" ] || first_voter=0
if [ "$ROLE" = controller ]; then
  node=$((first_voter + id))
elif ((first_voter == 0 && id < CONTROLLERS)); then
  roles=broker,controller
fi
others=$(brokers_except "$node")

# Logs why the node has not started, once, and leaves that for the startup probe.
waits() {
  [ "$1" = "$(cat $run/waits 2>/dev/null)" ] || echo "$1" | tee $run/waits
  sleep 2 & wait $!
}

write_properties() {
  local n host=$POD_NAME.$DOMAIN listeners= advertised= voters= domain=$CONTROLLER_PODS.${DOMAIN#*.}
  [ "$ROLE" = broker ] || host=$POD_NAME.$domain
  for ((n = 0; n < CONTROLLERS; n++)); do voters+=,$((first_voter + n))@$CONTROLLER_PODS-$n.$domain:9093; done
  listen() { listeners+=,$1://:$2 advertised+=,$1://${3:-$host:$2}; }
  [ "$ROLE" != broker ] || { listen CLIENT 9092; listen INTERNAL 9094; }
  [[ $roles != *controller ]] || listen CONTROLLER 9093
  [ -z "${EXTERNAL_HOST:-}" ] || listen EXTERNAL 9095 "${EXTERNAL_HOST//'{id}'/$id}:$((EXTERNAL_PORT + EXTERNAL_PORT_STEP * id))"
  printf '%s\n' "$PROPERTIES"
  printf '%s\n' "node.id=$node" "process.roles=$roles" "controller.quorum.voters=${voters#,}" \
    "listeners=${listeners#,}" "advertised.listeners=${advertised#,}"
  [ -z "${rack:-}" ] || echo "broker.rack=$rack"
  if [ -d $users ]; then
    local login
    login=$(node_login accepted)
    printf 'listener.name.%s.plain.sasl.jaas.config=%s\n' internal "$login" controller "$login"
  fi
} >$run/server.properties

has_quorum() { ask 3 "$others" metadata-quorum describe --status &>/dev/null; }

# A replaced pod has a new address. Clients may cache the old one, and could not reach a leader here. So the node
# stays out of the cluster for that time, but only while the others can do without it.
wait_out_dns_caches() {
  local short end=$(($(<$run/created) + DNS_DELAY_SECONDS))
  while ((EPOCHSECONDS < end)) && has_quorum; do
    echo $end >$run/ready-from
    # An empty voter can copy the metadata only while there is a quorum.
    [[ -z $has_formatted || $roles != *controller ]] || break
    short=$(ask 10 "$others" topics --describe --under-min-isr-partitions 2>/dev/null) || break
    ! grep -Eq "Replicas: ([0-9]+,)*$node\b" <<<"$short" || break
    waits "Waiting $DNS_DELAY_SECONDS s until DNS caches have this pod's new address."
  done
}

if [ -n "${RACK_LABEL:-}" ]; then
  until api GET "/api/v1/nodes/$NODE_NAME" && rack=$(field "$RACK_LABEL") && [ -n "$rack" ]; do
    waits "No rack: cannot read the label $RACK_LABEL of the machine $NODE_NAME. The API server said: $status"
  done
fi
write_client_properties
write_properties
# For the tools in kubectl exec.
corelog profile add node --replace --bootstrap-server "$(brokers_except none)" --command-config $run/client.properties &>/dev/null
if [ -d $tls ] || [ -d $users ]; then . $scripts/secrets.sh; fi
prepare_volume
# Neither a new node nor a container that restarts in its pod has an old address.
[ -e $run/started ] || [ -n "$is_new_node" ] || wait_out_dns_caches
touch $run/started
rm -f $run/waits
CORELOG_FORMAT=never exec corelog env:
