# One node: localhost:9092 from the host, kafka:19092 from other services. In this directory:
#   docker compose run --rm -e CORELOG_FORMAT=only kafka     # once
#   docker compose up -d
# The node uses epoll. For io_uring, add: -f compose.yaml -f compose.io_uring.yaml
name: corelog
services:
  kafka:
    build:
      context: ../../..
      dockerfile: scripts/packaging/container/Dockerfile
    ports:
      - 127.0.0.1:9092:9092
    environment:
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9092,INTERNAL://kafka:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INTERNAL:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
    volumes:
      - data:/var/lib/kafka/data
    security_opt:
      - no-new-privileges:true
    cap_drop: [ALL]
    read_only: true
    stop_grace_period: 5m
    restart: unless-stopped
volumes:
  data:
