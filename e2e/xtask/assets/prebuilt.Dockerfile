# The images of `cargo xtask image`. Each copied directory holds one binary with its libraries.
FROM scratch AS base
COPY base /
ENV PATH=/usr/local/bin LD_LIBRARY_PATH=/usr/local/lib SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt
USER 65532:65532

FROM base AS node
LABEL org.opencontainers.image.title="crdb-node" \
      org.opencontainers.image.description="A node of the distributed SQL database crdb" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY node /
ENV CRDB_AUDIT_LOG_STDERR=true
EXPOSE 26257 26258 8080
ENTRYPOINT ["/usr/local/bin/crdb"]

FROM base AS operator
LABEL org.opencontainers.image.title="crdb-operator" \
      org.opencontainers.image.description="The Kubernetes operator of the database crdb" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY operator /
EXPOSE 8080
ENTRYPOINT ["/usr/local/bin/crdb-operator"]

FROM operator AS envoy
LABEL org.opencontainers.image.title="crdb-envoy" \
      org.opencontainers.image.description="Envoy as a load balancer of the database crdb" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY envoy /
EXPOSE 26257 9901

FROM operator AS haproxy
LABEL org.opencontainers.image.title="crdb-haproxy" \
      org.opencontainers.image.description="HAProxy as a load balancer of the database crdb" \
      org.opencontainers.image.licenses="Apache-2.0 AND GPL-2.0-or-later"
COPY haproxy /
EXPOSE 26257 9901
