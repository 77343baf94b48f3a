#!/bin/sh
# Runs inside the image. The user id and the paths are those of Apache Kafka's image, so its volumes and commands fit.
set -eu
groupadd --gid 1000 appuser
useradd --uid 1000 --gid 1000 --create-home appuser
# Group 0 may write because OpenShift runs containers with a random user of that group.
install -d -m 770 -o 1000 -g 0 /var/lib/kafka/data /var/lib/kafka/backups /kafka
# A new named volume gets the owner of the directory that it is mounted on. These are the other images' data directories.
install -d -m 770 -o 1000 -g 0 /bitnami /bitnami/kafka /bitnami/kafka/data /tmp/kafka-logs /tmp/kraft-combined-logs
mkdir -p /etc/kafka/secrets /mnt/shared/config /opt/kafka
/usr/share/corelog/scripts/packaging/link-tools.sh add
ln -s /usr/share/corelog/tools/bin /opt/kafka/bin
