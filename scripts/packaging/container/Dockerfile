# From the repository's root: docker build -t corelog -f scripts/packaging/container/Dockerfile .
# Add --target drop-in or --target drop-in-bitnami for an image that replaces Kafka's (docs/deploy/CONTAINERS.md).
# Add --build-context binary=DIR to take the programs DIR/corelog and DIR/bench instead of compiling them. With Podman, add --format docker.
# A release has an image of each stage that names a USER (../images.sh).
ARG BUILD_IMAGE=docker.io/library/rust:1.100-bookworm
ARG BASE_IMAGE=docker.io/library/debian:bookworm-slim

FROM ${BUILD_IMAGE} AS build
WORKDIR /corelog
COPY . .
RUN cargo build --locked --release -p corelog -p bench --bins \
 && strip target/release/corelog target/release/bench

# A build context of the same name replaces this stage, and nothing is compiled.
FROM scratch AS binary
COPY --from=build /corelog/target/release/corelog /corelog/target/release/bench /

FROM ${BASE_IMAGE} AS staged
COPY . /checkout
COPY --from=binary /corelog /benc[h] /ready/
# A downloaded file may have lost its mode.
RUN chmod 755 /ready/corelog && /checkout/scripts/packaging/stage.sh /ready/corelog /staged

FROM ${BASE_IMAGE} AS installed
# For OAuth providers and for GSSAPI.
RUN apt-get update \
 && apt-get install -y --no-install-recommends ca-certificates libgssapi-krb5-2 \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin
COPY --from=staged /staged /usr
COPY scripts/packaging/container/setup.sh /usr/share/corelog/scripts/packaging/
RUN /usr/share/corelog/scripts/packaging/setup.sh

FROM installed AS corelog
USER 1000:1000
VOLUME /var/lib/kafka/data
EXPOSE 9092
HEALTHCHECK --interval=5s --start-period=10m CMD ["corelog", "status", "--config", "env:"]
CMD ["corelog", "env:"]

# It has no health check, like the images that it replaces: Testcontainers would wait for one.
FROM installed AS drop-in
COPY scripts/packaging/container/drop-in /usr/share/corelog/drop-in
RUN apt-get update \
 && xargs apt-get install -y --no-install-recommends </usr/share/corelog/drop-in/packages.txt \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin \
 && /usr/share/corelog/drop-in/setup.sh
ENV CORELOG_DROP_IN=true
USER 1000:1000
WORKDIR /home/appuser
VOLUME /var/lib/kafka/data
EXPOSE 9092
ENTRYPOINT ["/opt/bitnami/scripts/kafka/entrypoint.sh"]
CMD ["/etc/confluent/docker/run"]

# The same files, run by the user who owns the volumes of Bitnami's image.
FROM drop-in AS drop-in-bitnami
USER 1001:0

# For spec.kafka.image of Strimzi's operator, which names the command and the probes (docs/deploy/STRIMZI.md).
FROM installed AS strimzi
COPY scripts/packaging/container/strimzi /usr/share/corelog/strimzi
RUN /usr/share/corelog/strimzi/setup.sh
USER 1001
WORKDIR /opt/kafka
CMD ["/opt/kafka/kafka_run.sh"]

# The last stage is what a build without --target gives.
FROM corelog
