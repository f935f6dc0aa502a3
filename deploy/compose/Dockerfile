# The node image, built by `make image`. The build context holds only the binary, its licenses and
# an empty directory.
FROM scratch
ARG VERSION=dev
LABEL org.opencontainers.image.title="coordd" \
      org.opencontainers.image.description="Locks with fencing tokens, sessions with leases, unique IDs" \
      org.opencontainers.image.source="https://github.com/coordd/coordd" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="$VERSION"
COPY coordd /usr/bin/coordd
COPY *LICENSE* /usr/share/doc/coordd/
# A new volume inherits the owner of this empty directory, so that the node can write to it.
COPY --chown=65532:65532 data /var/lib/coordd
ENV COORDD_DATA_DIR=/var/lib/coordd
USER 65532:65532
# Ports: NATS clients, Raft peers, HTTP, NATS routes.
EXPOSE 4222 8410 8411 10410
ENTRYPOINT ["/usr/bin/coordd"]
CMD ["serve"]
