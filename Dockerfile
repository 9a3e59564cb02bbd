# Builds the images from source, with BuildKit or the classic builder, for amd64 or arm64.
#
#   docker build --tag crdb-node .
#   docker build --target operator --tag crdb-operator .     or envoy, haproxy, plugin
#
# BASE and RUST must be the same Debian release, because the binaries link its C library.
ARG BASE=gcr.io/distroless/cc-debian12:nonroot
ARG RUST=docker.io/library/rust:1-bookworm
ARG ENVOY=docker.io/envoyproxy/envoy:v1.40.0

FROM ${RUST} AS build
RUN apt-get update \
 && apt-get install -y --no-install-recommends g++ make libclang-dev haproxy \
 && rm -rf /var/lib/apt/lists/*
RUN mkdir -p /out/haproxy-libraries \
 && ldd /usr/sbin/haproxy \
  | awk '$2 == "=>" && $1 !~ /^lib(c|m|gcc_s|stdc\+\+)\.so/ { print $3 }' \
  | xargs cp -t /out/haproxy-libraries
WORKDIR /src
COPY . .
# The Cargo profile: lto, or release or quick for a shorter build.
ARG PROFILE=lto
RUN cargo build --profile "$PROFILE" --locked \
 && for name in crdb crdb-operator kubectl-crdb; do strip -o /out/$name "target/$PROFILE/$name" || exit; done \
 && rm -rf target

FROM ${BASE} AS plugin
LABEL org.opencontainers.image.title="kubectl-crdb" \
      org.opencontainers.image.description="The kubectl plugin of the database crdb" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /out/kubectl-crdb /usr/local/bin/kubectl-crdb
USER 65532:65532
ENTRYPOINT ["/usr/local/bin/kubectl-crdb"]

FROM ${BASE} AS operator
LABEL org.opencontainers.image.title="crdb-operator" \
      org.opencontainers.image.description="The Kubernetes operator of the database crdb" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /out/crdb-operator /usr/local/bin/crdb-operator
USER 65532:65532
EXPOSE 8080
ENTRYPOINT ["/usr/local/bin/crdb-operator"]

# The operator's binary is the entry point of a load balancer: it configures and drains the proxy.
FROM operator AS haproxy
LABEL org.opencontainers.image.title="crdb-haproxy" \
      org.opencontainers.image.description="HAProxy as a load balancer of the database crdb" \
      org.opencontainers.image.licenses="Apache-2.0 AND GPL-2.0-or-later"
COPY --from=build /usr/sbin/haproxy /usr/local/bin/haproxy
COPY --from=build /out/haproxy-libraries /usr/local/lib/haproxy
ENV LD_LIBRARY_PATH=/usr/local/lib/haproxy
EXPOSE 26257 9901

FROM ${ENVOY} AS upstream-envoy

FROM operator AS envoy
LABEL org.opencontainers.image.title="crdb-envoy" \
      org.opencontainers.image.description="Envoy as a load balancer of the database crdb" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=upstream-envoy /usr/local/bin/envoy /usr/local/bin/envoy
EXPOSE 26257 9901

FROM ${BASE} AS node
LABEL org.opencontainers.image.title="crdb-node" \
      org.opencontainers.image.description="A node of the distributed SQL database crdb" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /out/crdb /usr/local/bin/crdb
USER 65532:65532
ENV CRDB_AUDIT_LOG_STDERR=true
EXPOSE 26257 26258 8080
ENTRYPOINT ["/usr/local/bin/crdb"]
