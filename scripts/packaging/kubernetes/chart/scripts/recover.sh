# Restores a controller's metadata log onto its empty volume, from a tar archive of another node's log on standard input.
# meta.properties comes last: with that file alone, a restart in the middle would begin an empty cluster.
. "${0%/*}/common.sh"
. $scripts/volume.sh
data=/var/lib/kafka/data

[ "$POD_NAME" = "$CONTROLLER_PODS-$id" ] && ((id < CONTROLLERS)) || fail "This pod is not a controller."
files=$(ls -I lost+found $data)
[ -z "$files" ] || fail "$data is not empty. Nothing was changed."
api GET "$record_path" || fail "Cannot read the config map $record. The API server said: $status"
trap 'rm -rf $staged' EXIT
export KAFKA_LOG_DIRS=$staged
corelog storage format --config env: --cluster-id="$(field id)"
tar -C $staged -x
compgen -G "$staged/__cluster_metadata-0/*.log" >/dev/null || fail "The input has no metadata log. Nothing was changed."
if [ "$CONTROLLERS" = 1 ]; then
  corelog storage recover-quorum --config env: --execute
else
  # quorum-state has the source node's vote. Without that file, this voter waits for all others, and they elect the best log.
  rm -f $staged/__cluster_metadata-0/quorum-state
fi
for file in $staged/*; do [ "$file" = $staged/meta.properties ] || mv "$file" $data; done
sync -f $data
mv $staged/meta.properties $data
sync -f $data
