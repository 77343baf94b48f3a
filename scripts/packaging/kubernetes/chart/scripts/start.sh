# The container's command: configures the node, checks its volume, and becomes corelog.
. "${0%/*}/common.sh"
. $scripts/volume.sh
trap 'exit 143' TERM # process 1 has no default action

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
if [ -f $token_prefix ] && [[ $'\n'$PROPERTIES != *$'\n'corelog.oauthbearer.username.prefix=* ]]; then
  echo corelog.oauthbearer.username.prefix=oauth: >>$run/server.properties
fi
rm -f $run/waits
CORELOG_FORMAT=never exec corelog env:
