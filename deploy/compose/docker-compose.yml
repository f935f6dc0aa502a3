# Three nodes on one host, each with an embedded NATS server. Run `make image` first; see
# docs/install.md.
#
#   docker-compose -f deploy/compose/docker-compose.yml up -d                          # or: docker compose
#   docker-compose -f deploy/compose/docker-compose.yml --profile monitoring up -d     # with Prometheus and Grafana

# Each node advertises its published HTTP port, so that the console's links work in the host's browser.
services:
  n1:
    extends: {file: common.yml, service: node}
    environment: {COORDD_NAME: n1, COORDD_HTTP_ADVERTISE: "127.0.0.1:${N1_HTTP_PORT:-8411}", COORDD_NATS_LISTEN: "0.0.0.0:4222"}
    ports: ["127.0.0.1:${N1_NATS_PORT:-4222}:4222", "127.0.0.1:${N1_HTTP_PORT:-8411}:8411"]
    volumes: ["n1:/var/lib/coordd"]

  n2:
    extends: {file: common.yml, service: node}
    environment: {COORDD_NAME: n2, COORDD_HTTP_ADVERTISE: "127.0.0.1:${N2_HTTP_PORT:-8412}", COORDD_NATS_LISTEN: "0.0.0.0:4222"}
    ports: ["127.0.0.1:${N2_NATS_PORT:-4223}:4222", "127.0.0.1:${N2_HTTP_PORT:-8412}:8411"]
    volumes: ["n2:/var/lib/coordd"]

  n3:
    extends: {file: common.yml, service: node}
    environment: {COORDD_NAME: n3, COORDD_HTTP_ADVERTISE: "127.0.0.1:${N3_HTTP_PORT:-8413}", COORDD_NATS_LISTEN: "0.0.0.0:4222"}
    ports: ["127.0.0.1:${N3_NATS_PORT:-4224}:4222", "127.0.0.1:${N3_HTTP_PORT:-8413}:8411"]
    volumes: ["n3:/var/lib/coordd"]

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
