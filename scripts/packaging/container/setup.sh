#!/bin/sh
# Runs inside the image. The user id and the paths are those of Apache Kafka's image, so its volumes and commands fit.
set -eu
groupadd --gid 1000 appuser
useradd --uid 1000 --gid 1000 --create-home appuser
# Group 0 may write because OpenShift runs containers with a random user of that group.
install -d -m 770 -o 1000 -g 0 /var/lib/kafka/data /var/lib/kafka/backups /kafka
mkdir -p /etc/kafka/secrets /mnt/shared/config /opt/kafka
/usr/share/corelog/scripts/packaging/link-tools.sh add
ln -s /usr/share/corelog/tools/bin /opt/kafka/bin
