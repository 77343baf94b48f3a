#!/bin/sh
# Runs inside the image, after ../setup.sh. The user and the paths are those of Strimzi's image, so its volumes and pods fit.
set -eu
useradd --uid 1001 --gid 0 --home-dir /opt/kafka --no-create-home kafka
install -m 755 -t /opt/kafka "$(dirname "$0")"/kafka_*.sh
