# From the repository's root: docker build -t corelog -f scripts/packaging/container/Dockerfile .
ARG BUILD_IMAGE=docker.io/library/rust:1-bookworm
ARG BASE_IMAGE=docker.io/library/debian:bookworm-slim

FROM ${BUILD_IMAGE} AS build
WORKDIR /corelog
COPY . .
RUN cargo build --locked --profile dist --bin corelog \
 && scripts/packaging/stage.sh target/dist/corelog /staged

FROM ${BASE_IMAGE}
# For OAuth providers and for GSSAPI.
RUN apt-get update \
 && apt-get install -y --no-install-recommends ca-certificates libgssapi-krb5-2 \
 && rm -rf /var/lib/apt/lists/*
COPY --from=build /staged /usr
COPY scripts/packaging/container/setup.sh /usr/share/corelog/scripts/packaging/
RUN /usr/share/corelog/scripts/packaging/setup.sh
USER 1000:1000
VOLUME /var/lib/kafka/data
EXPOSE 9092
HEALTHCHECK --interval=5s --start-period=10m CMD ["corelog", "status", "--config", "env:"]
CMD ["corelog", "env:"]
