# Three regions, each with its own Postgres, Kafka broker and service. test/containers/compose.long.spec.ts
# runs the commands below. They are for a POSIX shell. On Windows, use WSL or Git Bash.
#
# Start http://localhost:7410 (us), 7411 (eu) and 7412 (ap), with the schema apps/demo/tour/atoll.config.ts.
# The first start builds the image and creates random secrets. The brokers are at 127.0.0.1:7450, 7451 and
# 7452, without a login.
#   docker compose up --wait
#
# Use the regions, with the CLI in a container.
#   docker compose run --rm atoll change cart 1 --increment lines/tea=2 --region us
#   docker compose run --rm atoll wait --converged
#   docker compose run --rm atoll get cart 1 --region eu
#
# Partition eu. Each region has its own network, and reaches the others only through atoll-between.
#   docker network disconnect atoll-between $(docker compose ps -q region-eu)
#   docker network disconnect atoll-between $(docker compose ps -q kafka-eu)
#
# Heal the partition. Without the alias, the other regions do not find the container.
#   docker network connect --alias region-eu atoll-between $(docker compose ps -q region-eu)
#   docker network connect --alias kafka-eu atoll-between $(docker compose ps -q kafka-eu)
#
# Get the admin token, for programs on the host.
#   export ATOLL_TOKEN=$(docker compose run --rm -T --entrypoint sh atoll -c 'cat /run/secrets/admin-token')
#
# Open the console, at the address that it prints. This needs the token, and Node on the host.
#   npm ci
#   node bin/atoll.js console --endpoint \
#     us=http://127.0.0.1:7410 eu=http://127.0.0.1:7411 ap=http://127.0.0.1:7412
#
# Build your own schema, after you have written it to ./atoll.config.ts, and restart the regions with it. This
# needs Node on the host too. If the schema contradicts the stored data, the regions do not start: delete the
# data as shown under "Stop". To return to the example, remove ATOLL_SCHEMA from .env.
#   npm ci
#   node bin/atoll.js schema update atoll.config.ts &&
#   node bin/atoll.js build atoll.config.ts --out deploy/compose/atoll.config.js &&
#   echo ATOLL_SCHEMA=/compose/atoll.config.js >> .env &&
#   docker compose up --wait --force-recreate region-us region-eu region-ap
#
# The profile `dashboard` adds Prometheus and Grafana. Each container mounts only the secrets that it needs.
#
# Stop. The data and the secrets stay, unless you add --volumes.
#   docker compose down
#
# Without access to an image registry, build stand-ins for Postgres and Kafka before the first start:
#   scripts/images.sh
#   echo ATOLL_POSTGRES_IMAGE=localhost/atoll-postgres:local >> .env
#   echo ATOLL_KAFKA_IMAGE=localhost/atoll-kafka:local >> .env
#
# Add `--profile dashboard` after `docker compose` for Prometheus, and for Grafana at http://localhost:3000.
# They need a registry.
#
# After you update the clone, add --build to `up`. ATOLL_POSTGRES_IMAGE, ATOLL_KAFKA_IMAGE,
# ATOLL_PROMETHEUS_IMAGE and ATOLL_GRAFANA_IMAGE select other images. So does ATOLL_REGION_IMAGE; leave out
# --build then, which would replace that image.

# `up --wait` accepts that a service has exited only if another service depends on it with this condition.
x-after-secrets: &after-secrets
  secrets: { condition: service_completed_successfully }

x-postgres: &postgres
  image: ${ATOLL_POSTGRES_IMAGE:-postgres:18}
  restart: unless-stopped
  depends_on: *after-secrets
  environment:
    POSTGRES_PASSWORD_FILE: /run/secrets/password
    # The same in every version of the image, whose defaults differ.
    PGDATA: /var/lib/postgresql/atoll
  # Postgres logs FATAL for a connection during its start, and for one as root, which runs this check.
  healthcheck:
    test: [CMD-SHELL, 'grep -qs ^ready "$$PGDATA/postmaster.pid" && pg_isready -q -h 127.0.0.1 -U postgres']
    interval: 2s
    timeout: 3s
    start_period: 60s

x-kafka: &kafka
  image: ${ATOLL_KAFKA_IMAGE:-apache/kafka:4.4.0}
  restart: unless-stopped
  healthcheck:
    test: [CMD, bash, -c, 'exec 3<>/dev/tcp/127.0.0.1/9092']
    interval: 2s
    timeout: 3s
    start_period: 60s

x-kafka-environment: &kafka-environment
  KAFKA_NODE_ID: 1
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@127.0.0.1:9093
  KAFKA_LISTENERS: LOCAL://0.0.0.0:9092,PEERS://0.0.0.0:9094,HOST://0.0.0.0:9095,CONTROLLER://127.0.0.1:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: LOCAL:PLAINTEXT,PEERS:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: LOCAL
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LOG_DIRS: /var/lib/kafka/data
  KAFKA_MESSAGE_MAX_BYTES: 4194304
  KAFKA_REPLICA_FETCH_MAX_BYTES: 4194304
  KAFKA_AUTO_CREATE_TOPICS_ENABLE: 'false'
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
  KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
  KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
  KAFKA_HEAP_OPTS: -Xms64m -Xmx256m

x-region: &region
  image: &region-image ${ATOLL_REGION_IMAGE:-localhost/atoll-region:local}
  # The service `secrets` builds or pulls the image.
  pull_policy: never
  restart: unless-stopped
  # The image checks only that the process lives. `up --wait` must also wait until the region accepts writes.
  healthcheck:
    test: [CMD, node, /app/apps/region/dist/bundle/health-check.js, /readyz]
    interval: 2s
    timeout: 3s
    start_period: 60s

x-region-environment: &region-environment
  ATOLL_CONFIG: ${ATOLL_SCHEMA:-/app/example/atoll.config.mjs}
  # The keys, the hashes of the tokens, and the URL of Postgres.
  ATOLL_SETTINGS: /run/secrets/settings.yaml
  # The containers have no memory limit, from which it would follow.
  ATOLL_MEMORY_MEBIBYTES: '1024'
  # All networks of this file are inside one machine.
  ATOLL_TRUST_NETWORK: 'true'

services:
  # Writes the secrets of each container to a separate volume, and exits.
  secrets:
    image: *region-image
    build: .
    user: root
    entrypoint: [node, /compose/create-secrets.mjs]
    healthcheck: { disable: true }
    network_mode: none
    volumes:
      - ./deploy/compose:/compose:ro
      - secrets-original:/secrets/original
      - secrets-postgres-us:/secrets/postgres-us
      - secrets-region-us:/secrets/region-us
      - secrets-postgres-eu:/secrets/postgres-eu
      - secrets-region-eu:/secrets/region-eu
      - secrets-postgres-ap:/secrets/postgres-ap
      - secrets-region-ap:/secrets/region-ap
      - secrets-atoll:/secrets/atoll
      - secrets-prometheus:/secrets/prometheus

  # The CLI. It reaches all regions, also during a partition. Because of the profile, `up` does not start it.
  atoll:
    profiles: [cli]
    image: *region-image
    pull_policy: never
    entrypoint: [atoll]
    # Without an init process, Ctrl-C would not end a command.
    init: true
    healthcheck: { disable: true }
    environment: { ATOLL_OPERATOR_SETTINGS: /compose/operator.yaml }
    volumes: ['secrets-atoll:/run/secrets:ro', './deploy/compose:/compose:ro']
    networks: [us, eu, ap]

  postgres-us:
    <<: *postgres
    volumes:
      - postgres-us:/var/lib/postgresql
      - secrets-postgres-us:/run/secrets:ro
      - ./deploy/postgres:/docker-entrypoint-initdb.d:ro
    networks: [us]

  kafka-us:
    <<: *kafka
    environment:
      <<: *kafka-environment
      KAFKA_ADVERTISED_LISTENERS: LOCAL://kafka-us.local:9092,PEERS://kafka-us:9094,HOST://127.0.0.1:7450
    ports: ['127.0.0.1:7450:9095']
    volumes: ['kafka-us:/var/lib/kafka/data']
    networks:
      us: { aliases: [kafka-us.local] }
      between: {}

  region-us:
    <<: *region
    depends_on:
      <<: *after-secrets
      postgres-us: { condition: service_healthy }
      kafka-us: { condition: service_healthy }
    environment:
      <<: *region-environment
      ATOLL_REGION: us
      ATOLL_KAFKA: us=kafka-us.local:9092;eu=kafka-eu:9094;ap=kafka-ap:9094
      ATOLL_PEERS: eu=region-eu:7420;ap=region-ap:7420
      ATOLL_ADVERTISE: region-us.local:7420
    volumes: ['secrets-region-us:/run/secrets:ro', './deploy/compose:/compose:ro']
    ports: ['127.0.0.1:7410:7410', '127.0.0.1:7420:7420']
    networks:
      us: { aliases: [region-us.local] }
      between: {}

  postgres-eu:
    <<: *postgres
    volumes:
      - postgres-eu:/var/lib/postgresql
      - secrets-postgres-eu:/run/secrets:ro
      - ./deploy/postgres:/docker-entrypoint-initdb.d:ro
    networks: [eu]

  kafka-eu:
    <<: *kafka
    environment:
      <<: *kafka-environment
      KAFKA_ADVERTISED_LISTENERS: LOCAL://kafka-eu.local:9092,PEERS://kafka-eu:9094,HOST://127.0.0.1:7451
    ports: ['127.0.0.1:7451:9095']
    volumes: ['kafka-eu:/var/lib/kafka/data']
    networks:
      eu: { aliases: [kafka-eu.local] }
      between: {}

  region-eu:
    <<: *region
    depends_on:
      <<: *after-secrets
      postgres-eu: { condition: service_healthy }
      kafka-eu: { condition: service_healthy }
    environment:
      <<: *region-environment
      ATOLL_REGION: eu
      ATOLL_KAFKA: us=kafka-us:9094;eu=kafka-eu.local:9092;ap=kafka-ap:9094
      ATOLL_PEERS: us=region-us:7420;ap=region-ap:7420
      ATOLL_ADVERTISE: region-eu.local:7420
    volumes: ['secrets-region-eu:/run/secrets:ro', './deploy/compose:/compose:ro']
    ports: ['127.0.0.1:7411:7410', '127.0.0.1:7421:7420']
    networks:
      eu: { aliases: [region-eu.local] }
      between: {}

  postgres-ap:
    <<: *postgres
    volumes:
      - postgres-ap:/var/lib/postgresql
      - secrets-postgres-ap:/run/secrets:ro
      - ./deploy/postgres:/docker-entrypoint-initdb.d:ro
    networks: [ap]

  kafka-ap:
    <<: *kafka
    environment:
      <<: *kafka-environment
      KAFKA_ADVERTISED_LISTENERS: LOCAL://kafka-ap.local:9092,PEERS://kafka-ap:9094,HOST://127.0.0.1:7452
    ports: ['127.0.0.1:7452:9095']
    volumes: ['kafka-ap:/var/lib/kafka/data']
    networks:
      ap: { aliases: [kafka-ap.local] }
      between: {}

  region-ap:
    <<: *region
    depends_on:
      <<: *after-secrets
      postgres-ap: { condition: service_healthy }
      kafka-ap: { condition: service_healthy }
    environment:
      <<: *region-environment
      ATOLL_REGION: ap
      ATOLL_KAFKA: us=kafka-us:9094;eu=kafka-eu:9094;ap=kafka-ap.local:9092
      ATOLL_PEERS: us=region-us:7420;eu=region-eu:7420
      ATOLL_ADVERTISE: region-ap.local:7420
    volumes: ['secrets-region-ap:/run/secrets:ro', './deploy/compose:/compose:ro']
    ports: ['127.0.0.1:7412:7410', '127.0.0.1:7422:7420']
    networks:
      ap: { aliases: [region-ap.local] }
      between: {}

  # Metrics and alerts: http://localhost:9090
  prometheus:
    profiles: [dashboard]
    image: ${ATOLL_PROMETHEUS_IMAGE:-prom/prometheus:v3.16.0}
    restart: unless-stopped
    # The default of the image, and the owner of the token.
    user: nobody
    depends_on: *after-secrets
    volumes:
      - prometheus:/prometheus
      - secrets-prometheus:/run/secrets:ro
      - ./deploy/prometheus:/etc/prometheus:ro
    ports: ['127.0.0.1:9090:9090']
    networks: [default, us, eu, ap]

  # The dashboard, without a login: http://localhost:3000
  grafana:
    profiles: [dashboard]
    image: ${ATOLL_GRAFANA_IMAGE:-grafana/grafana:13.2.3}
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: 'true'
      GF_AUTH_DISABLE_LOGIN_FORM: 'true'
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: 'true'
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/provisioning/dashboards/atoll.json
    volumes: ['./deploy/grafana:/etc/grafana/provisioning:ro']
    ports: ['127.0.0.1:3000:3000']

volumes:
  prometheus:
  postgres-us:
  kafka-us:
  postgres-eu:
  kafka-eu:
  postgres-ap:
  kafka-ap:
  secrets-original:
  secrets-postgres-us:
  secrets-region-us:
  secrets-postgres-eu:
  secrets-region-eu:
  secrets-postgres-ap:
  secrets-region-ap:
  secrets-atoll:
  secrets-prometheus:

networks:
  us:
  eu:
  ap:
  between: { name: atoll-between }
