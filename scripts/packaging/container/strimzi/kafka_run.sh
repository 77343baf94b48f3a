#!/bin/sh
# The command of Strimzi's Kafka container. The node reads the operator's files and the secrets itself.
export KAFKA_OPTS="${KAFKA_OPTS:-} ${STRIMZI_JAVA_SYSTEM_PROPERTIES:-}"
exec corelog strimzi:
