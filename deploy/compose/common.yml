# Settings shared by docker-compose.yml and docker-compose.nats.yml. Do not run this file directly.

services:
  contained:
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: unless-stopped
    logging:
      driver: json-file
      options: {max-size: 10m, max-file: "3"}

  node:
    extends: {service: contained}
    image: "${COORDD_IMAGE:-coordd:latest}"
    # Every flag of `coordd serve` has an environment variable; see `coordd serve --help`.
    environment:
      COORDD_CLUSTER: "${COORDD_CLUSTER:-coordd}"
      COORDD_PEERS: n1=n1:8410,n2=n2:8410,n3=n3:8410
      COORDD_PEER_LISTEN: 0.0.0.0:8410
      COORDD_HTTP_LISTEN: 0.0.0.0:8411
      # The nodes share one host's CPU and disk, so allow a busy leader one second before an
      # election.
      COORDD_ELECTION_TIMEOUT_MIN: 1s
      COORDD_ELECTION_TIMEOUT_MAX: 2s
      # Alerts name their jobs and shard groups.
      COORDD_METRICS_NAMES: "true"
      # No TLS, because only these containers use the network. For any other network, see
      # docs/deploy.md.
      COORDD_INSECURE: "true"
    healthcheck:
      test: [CMD, coordd, check]
      interval: 5s
      timeout: 4s
      retries: 3
      start_period: 30s
    stop_grace_period: 20s   # time to transfer leadership and let clients reconnect

  prometheus:
    profiles: [monitoring]
    image: "${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}"
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus, --storage.tsdb.retention.time=15d]
    restart: unless-stopped
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
    volumes: ["./prometheus:/etc/prometheus:ro", "prometheus:/prometheus"]

  grafana:
    profiles: [monitoring]
    image: "${GRAFANA_IMAGE:-grafana/grafana:12.1.0}"
    restart: unless-stopped
    # Anonymous users on loopback have read access. Log in as admin to make changes.
    environment: {GF_AUTH_ANONYMOUS_ENABLED: "true", GF_ANALYTICS_REPORTING_ENABLED: "false", GF_ANALYTICS_CHECK_FOR_UPDATES: "false"}
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana/dashboards:/var/lib/grafana/dashboards:ro
      - grafana:/var/lib/grafana
