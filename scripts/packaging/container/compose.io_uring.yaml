# Allows io_uring: docker compose -f compose.yaml -f compose.io_uring.yaml up -d
# Docker Compose sends the profile's text, which Podman 4.3 takes for a path. With that Podman, use podman-compose.
services:
  kafka:
    security_opt:
      - seccomp=seccomp.json
    ulimits:
      memlock: 8388608
