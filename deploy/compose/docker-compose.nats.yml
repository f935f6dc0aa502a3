# Three nodes that use an external three-server NATS cluster. Run `make image image-nats` first.
#
#   docker-compose -f deploy/compose/docker-compose.nats.yml up -d

# Each node advertises its published HTTP port, so that the console's links work in the host's browser.
services:
  n1:
    extends: {file: common.yml, service: node}
    environment: &outside
      COORDD_NAME: n1
      COORDD_HTTP_ADVERTISE: "127.0.0.1:${N1_HTTP_PORT:-8411}"
      COORDD_NATS_EXTERNAL: nats://nats-1:4222,nats://nats-2:4222,nats://nats-3:4222
    ports: ["127.0.0.1:${N1_HTTP_PORT:-8411}:8411"]
    volumes: ["n1:/var/lib/coordd"]

  n2:
    extends: {file: common.yml, service: node}
    environment: {<<: *outside, COORDD_NAME: n2, COORDD_HTTP_ADVERTISE: "127.0.0.1:${N2_HTTP_PORT:-8412}"}
    ports: ["127.0.0.1:${N2_HTTP_PORT:-8412}:8411"]
    volumes: ["n2:/var/lib/coordd"]

  n3:
    extends: {file: common.yml, service: node}
    environment: {<<: *outside, COORDD_NAME: n3, COORDD_HTTP_ADVERTISE: "127.0.0.1:${N3_HTTP_PORT:-8413}"}
    ports: ["127.0.0.1:${N3_HTTP_PORT:-8413}:8411"]
    volumes: ["n3:/var/lib/coordd"]

  nats-1: &nats
    extends: {file: common.yml, service: contained}
    image: "${NATS_IMAGE:-coordd-nats:latest}"
    command: [--config, /etc/nats/nats-server.conf]
    environment: {NATS_SERVER_NAME: nats-1}
    ports: ["127.0.0.1:${N1_NATS_PORT:-4222}:4222"]
    volumes: ["./nats:/etc/nats:ro"]

  nats-2:
    <<: *nats
    environment: {NATS_SERVER_NAME: nats-2}
    ports: ["127.0.0.1:${N2_NATS_PORT:-4223}:4222"]

  nats-3:
    <<: *nats
    environment: {NATS_SERVER_NAME: nats-3}
    ports: ["127.0.0.1:${N3_NATS_PORT:-4224}:4222"]

  prometheus:
    extends: {file: common.yml, service: prometheus}

  grafana:
    extends: {file: common.yml, service: grafana}

volumes:
  n1:
  n2:
  n3:
  prometheus:
  grafana:
