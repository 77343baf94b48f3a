#!/bin/bash
# Runs inside the drop-in image, after ../setup.sh. Adds the paths of Apache's, Confluent's and Bitnami's images.
set -euo pipefail
here=/usr/share/corelog/drop-in
node=$here/node.sh apache_file=/opt/kafka/config/server.properties confluent_file=/etc/kafka/kafka.properties

# script PATH LINE...: users append to these scripts, so only one that starts the node ends with exec.
script() {
  mkdir -p "$(dirname "$1")"
  printf '%s\n' '#!/bin/bash' "${@:2}" >"$1"
  chmod 755 "$1"
}

confluent() {
  local dir=/etc/confluent/docker
  # Testcontainers for Python sources this from sh.
  script $dir/bash-config 'set -e'
  script $dir/configure ". $dir/bash-config" "$node configure"
  script $dir/ensure ". $dir/bash-config" "$node format $confluent_file"
  script $dir/launch ". $dir/bash-config" "exec $node launch $confluent_file"
  script $dir/run ". $dir/bash-config" 'for setting; do export "$setting"; done' $dir/configure $dir/ensure "exec $dir/launch"
  echo '# cub renders this template with corelog env-properties.' >$dir/kafka.properties.template
  for name in cub dub ub; do ln -s $here/cub.sh /usr/local/bin/$name; done
  for name in zookeeper-server-start{,.sh}; do ln -s $here/zookeeper-server-start.sh "/usr/local/bin/$name"; done
}

apache() {
  local dir=/etc/kafka/docker
  script $dir/bash-config 'set -e'
  script $dir/configureDefaults '# launch applies the defaults.'
  script $dir/configure '# launch writes the properties.'
  script $dir/launch ". $dir/bash-config" "$node configure" "exec $node launch $apache_file"
  script $dir/run ". $dir/bash-config" 'for setting; do export "$setting"; done' ". $dir/configureDefaults" ". $dir/configure" \
    "exec $dir/launch"
  script /__cacert_entrypoint.sh 'exec "$@"'
}

bitnami() {
  local dir=/opt/bitnami/scripts
  script $dir/kafka/setup.sh 'set -e' "$node configure" "$node format $apache_file"
  script $dir/kafka/run.sh "exec $node launch $apache_file \"\$@\""
  script $dir/kafka/entrypoint.sh 'set -e' \
    "case \" \$*\" in *$dir/kafka/run.sh* | *[\\ \\;\\&]/run.sh*) $dir/kafka/setup.sh ;; esac" 'exec "$@"'
  script $dir/kafka-env.sh 'export KAFKA_HOME=/opt/bitnami/kafka'
  ln -s $dir/kafka/{entrypoint,run}.sh /
  ln -s ../kafka /opt/bitnami/kafka
  useradd --uid 1001 --gid 0 --no-create-home --home-dir /home/appuser kafka
}

# The files that commands such as kafka-server-start.sh are given, with the node that Kafka's samples describe.
samples() {
  local file
  mkdir -p /opt/kafka/config/{certs,kraft} /etc/kafka/kraft
  for file in $apache_file $confluent_file {/opt/kafka/config/kraft,/etc/kafka/kraft,/etc/kafka}/server.properties; do
    CORELOG_DROP_IN=true corelog env-properties >/tmp/sample && mv /tmp/sample "$file"
  done
  # Without voters, as in Kafka 4, where it is formatted with --standalone.
  sed -i 's/^controller.quorum.voters=1@/controller.quorum.bootstrap.servers=/' $apache_file
  for file in /opt/kafka/config/{producer,consumer}.properties; do corelog env-properties --client >"$file"; done
}

confluent
apache
bitnami
samples
mkdir -p /opt/kafka/logs /var/log/kafka /bitnami/kafka/config /docker-entrypoint-initdb.d
# Two of the images start in the root directory, and commands have paths from there.
ln -s /opt /home/appuser/opt
# Confluent's sh is bash, and commands and health checks rely on that.
ln -sf bash /bin/sh
writable=(/etc/kafka /etc/confluent /opt/kafka /opt/bitnami /bitnami /mnt/shared/config /var/lib/kafka /var/log/kafka /home/appuser)
chown -R -h 1000:0 "${writable[@]}"
chmod -R g=u "${writable[@]}"
# These get passwords.
chmod o= $apache_file $confluent_file /opt/kafka/config/{producer,consumer}.properties
