# A cluster on one machine: three replicas that host two PostgreSQL databases, Prometheus and Grafana.
# docs/run/containers.md explains how to start and use it. For production, run each replica on a machine of its own.
x-triumvir: &triumvir
  image: ${TRIUMVIR_IMAGE:-triumvir:latest}
  restart: unless-stopped
  # Longer than --drain-timeout: after SIGTERM a replica finishes its transactions first.
  stop_grace_period: 60s
  depends_on:
    certificates: { condition: service_completed_successfully }

x-addresses: &addresses
  TRIUMVIR_REPLICAS: tv1:7401,tv2:7401,tv3:7401
  TRIUMVIR_TLS: /certs

x-replica: &replica
  <<: *triumvir
  environment:
    <<: *addresses
    TRIUMVIR_HTTP_LISTEN: 0.0.0.0:7501
    # For Prometheus and the health check, which have no certificate.
    TRIUMVIR_METRICS_LISTEN: 0.0.0.0:7701
    # With a secret, write file:/run/secrets/NAME. Further participants go into compose/server.toml.
    TRIUMVIR_DATABASE_ORDERS: ${ORDERS_URL:-postgres://app:secret@database/orders}
    TRIUMVIR_DATABASE_STOCK: ${STOCK_URL:-postgres://app:secret@database/stock}
  healthcheck:
    test: [CMD, /triumvir, health]
    interval: 5s
    timeout: 6s
    retries: 3
    start_period: 30s

# The whole directory, because a container does not notice when an editor replaces a mounted file.
x-settings: &settings ./compose:/etc/triumvir:ro

services:
  # Makes the certificates at the first start, and ends. Each is in a volume of its own. Only this
  # container sees the volume `authority`, with the key that can make more.
  certificates:
    image: ${TRIUMVIR_IMAGE:-triumvir:latest}
    # Root gives the files to the user of the other containers.
    user: "0:0"
    command: cert init /certs --keep --replicas 1=tv1,2=tv2,3=tv3 --clients web
    volumes:
      - authority:/certs
      - tls-tv1:/certs/replica-1
      - tls-tv2:/certs/replica-2
      - tls-tv3:/certs/replica-3
      - tls-web:/certs/client-web
      - tls-operator:/certs/operator-admin

  # Runs commands: docker compose -f deploy/compose.yaml run --rm operator cluster status
  operator:
    image: ${TRIUMVIR_IMAGE:-triumvir:latest}
    profiles: [commands]
    environment: *addresses
    volumes: ["tls-operator:/certs:ro"]

  tv1:
    <<: *replica
    command: server --config /etc/triumvir/server.toml --advertise tv1:7401
    volumes: [tv1:/data, "tls-tv1:/certs:ro", *settings]
    # Applications on this machine use the HTTP interface of any replica.
    ports: ["127.0.0.1:${TRIUMVIR_PORT_1:-7501}:7501"]
  tv2:
    <<: *replica
    command: server --config /etc/triumvir/server.toml --advertise tv2:7401
    volumes: [tv2:/data, "tls-tv2:/certs:ro", *settings]
    ports: ["127.0.0.1:${TRIUMVIR_PORT_2:-7502}:7501"]
  tv3:
    <<: *replica
    command: server --config /etc/triumvir/server.toml --advertise tv3:7401
    volumes: [tv3:/data, "tls-tv3:/certs:ro", *settings]
    ports: ["127.0.0.1:${TRIUMVIR_PORT_3:-7503}:7501"]

  # Stands for your own servers.
  database:
    image: postgres:17
    restart: unless-stopped
    command: -c max_prepared_transactions=100
    environment: { POSTGRES_USER: app, POSTGRES_PASSWORD: secret }
    volumes:
      - ./postgres:/docker-entrypoint-initdb.d:ro
      - database:/var/lib/postgresql/data
    ports: ["127.0.0.1:5433:5432"]

  prometheus:
    image: prom/prometheus:v2.53.0
    restart: unless-stopped
    volumes:
      - ./prometheus/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./helm/triumvir/files/alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus:/prometheus
    ports: ["127.0.0.1:9090:9090"]
  grafana:
    image: grafana/grafana:11.1.0
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/triumvir.json
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./helm/triumvir/files/dashboard.json:/etc/grafana/dashboards/triumvir.json:ro
    ports: ["127.0.0.1:3000:3000"]

volumes:
  authority:
  tls-tv1:
  tls-tv2:
  tls-tv3:
  tls-web:
  tls-operator:
  tv1:
  tv2:
  tv3:
  database:
  prometheus:
