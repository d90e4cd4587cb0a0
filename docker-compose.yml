# Three regions, each with its own Postgres, Kafka broker and service. test/containers/compose.spec.ts runs the commands below.
#
# Prepare, once. .env gets random passwords, tokens and keys. The entity types are those of the tour; for your own schema, run
# `schema update` first.
#   npm ci
#   node scripts/compose-env.mjs
#   node bin/atoll.js build apps/demo/tour/atoll.config.ts --out dist/atoll.config.js
#
# Without access to an image registry, also build Postgres and Kafka:
#   scripts/images.sh
#   echo ATOLL_POSTGRES_IMAGE=localhost/atoll-postgres:local >> .env
#   echo ATOLL_KAFKA_IMAGE=localhost/atoll-kafka:local >> .env
#
# Start http://localhost:7410 (us), 7411 (eu) and 7412 (ap). The brokers are at 127.0.0.1:7450, 7451 and 7452, without a login.
#   docker compose up --build --wait
#
# Use the regions. .env has their addresses and the tokens.
#   node --env-file=.env bin/atoll.js change cart 1 --increment lines/tea=2 --region us
#   node --env-file=.env bin/atoll.js wait --converged
#   node --env-file=.env bin/atoll.js get cart 1 --region eu
#
# Partition eu. Each region has its own network, and reaches the others only through atoll-between.
#   docker network disconnect atoll-between $(docker compose ps -q region-eu)
#   docker network disconnect atoll-between $(docker compose ps -q kafka-eu)
#
# Heal the partition. Without the alias, the other regions do not find the container.
#   docker network connect --alias region-eu atoll-between $(docker compose ps -q region-eu)
#   docker network connect --alias kafka-eu atoll-between $(docker compose ps -q kafka-eu)
#
# Stop. The data stays, unless you add --volumes.
#   docker compose down
#
# Add `--profile dashboard` after `docker compose` for Prometheus, and for Grafana at http://localhost:3000. They need a registry.
#
# ATOLL_POSTGRES_IMAGE, ATOLL_KAFKA_IMAGE, ATOLL_PROMETHEUS_IMAGE and ATOLL_GRAFANA_IMAGE select other images. So does
# ATOLL_REGION_IMAGE; leave out --build then, which would replace that image.

x-postgres: &postgres
  image: ${ATOLL_POSTGRES_IMAGE:-postgres:18}
  restart: unless-stopped
  environment:
    POSTGRES_PASSWORD: ${ATOLL_POSTGRES_PASSWORD:?run node scripts/compose-env.mjs first}
    # The same in every version of the image, whose defaults differ.
    PGDATA: /var/lib/postgresql/atoll
  healthcheck:
    test: [CMD, pg_isready, -q, -h, 127.0.0.1]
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
  image: ${ATOLL_REGION_IMAGE:-localhost/atoll-region:local}
  restart: unless-stopped
  configs: [{ source: schema, target: /etc/atoll/atoll.config.js }]
  # The image checks only that the process lives. `up --wait` must also wait until the region accepts writes.
  healthcheck:
    test: [CMD, node, /app/apps/region/dist/bundle/health-check.js, /readyz]
    interval: 2s
    timeout: 3s
    start_period: 60s

x-region-environment: &region-environment
  ATOLL_CONFIG: /etc/atoll/atoll.config.js
  # The containers have no memory limit, from which it would follow.
  ATOLL_MEMORY_MEBIBYTES: '1024'
  ATOLL_TOKENS: ${ATOLL_TOKENS:?run node scripts/compose-env.mjs first}
  ATOLL_PEER_KEYS: ${ATOLL_PEER_KEYS:?run node scripts/compose-env.mjs first}
  ATOLL_PUBLIC_KEYS: ${ATOLL_PUBLIC_KEYS:?delete .env and run node scripts/compose-env.mjs}

services:
  postgres-us:
    <<: *postgres
    volumes:
      - postgres-us:/var/lib/postgresql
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
    # For all regions. With `build` in each, the image is built three times.
    build: .
    depends_on:
      postgres-us: { condition: service_healthy }
      kafka-us: { condition: service_healthy }
    environment:
      <<: *region-environment
      ATOLL_REGION: us
      ATOLL_SIGNING_KEY: ${ATOLL_SIGNING_KEY_US}
      ATOLL_POSTGRES_URL: postgres://atoll:${ATOLL_POSTGRES_PASSWORD}@postgres-us:5432/atoll
      ATOLL_KAFKA: us=kafka-us.local:9092;eu=kafka-eu:9094;ap=kafka-ap:9094
      ATOLL_PEERS: eu=region-eu:7420;ap=region-ap:7420
      ATOLL_ADVERTISE: region-us.local:7420
    ports: ['127.0.0.1:7410:7410', '127.0.0.1:7420:7420']
    networks:
      us: { aliases: [region-us.local] }
      between: {}

  postgres-eu:
    <<: *postgres
    volumes:
      - postgres-eu:/var/lib/postgresql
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
      postgres-eu: { condition: service_healthy }
      kafka-eu: { condition: service_healthy }
    environment:
      <<: *region-environment
      ATOLL_REGION: eu
      ATOLL_SIGNING_KEY: ${ATOLL_SIGNING_KEY_EU}
      ATOLL_POSTGRES_URL: postgres://atoll:${ATOLL_POSTGRES_PASSWORD}@postgres-eu:5432/atoll
      ATOLL_KAFKA: us=kafka-us:9094;eu=kafka-eu.local:9092;ap=kafka-ap:9094
      ATOLL_PEERS: us=region-us:7420;ap=region-ap:7420
      ATOLL_ADVERTISE: region-eu.local:7420
    ports: ['127.0.0.1:7411:7410', '127.0.0.1:7421:7420']
    networks:
      eu: { aliases: [region-eu.local] }
      between: {}

  postgres-ap:
    <<: *postgres
    volumes:
      - postgres-ap:/var/lib/postgresql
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
      postgres-ap: { condition: service_healthy }
      kafka-ap: { condition: service_healthy }
    environment:
      <<: *region-environment
      ATOLL_REGION: ap
      ATOLL_SIGNING_KEY: ${ATOLL_SIGNING_KEY_AP}
      ATOLL_POSTGRES_URL: postgres://atoll:${ATOLL_POSTGRES_PASSWORD}@postgres-ap:5432/atoll
      ATOLL_KAFKA: us=kafka-us:9094;eu=kafka-eu:9094;ap=kafka-ap.local:9092
      ATOLL_PEERS: us=region-us:7420;eu=region-eu:7420
      ATOLL_ADVERTISE: region-ap.local:7420
    ports: ['127.0.0.1:7412:7410', '127.0.0.1:7422:7420']
    networks:
      ap: { aliases: [region-ap.local] }
      between: {}

  # Metrics and alerts: http://localhost:9090
  prometheus:
    profiles: [dashboard]
    image: ${ATOLL_PROMETHEUS_IMAGE:-prom/prometheus:v3.16.0}
    restart: unless-stopped
    volumes: ['./deploy/prometheus:/etc/prometheus:ro', 'prometheus:/prometheus']
    secrets: [metrics-token]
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

configs:
  schema: { file: ./dist/atoll.config.js }

secrets:
  metrics-token: { environment: ATOLL_METRICS_TOKEN }

volumes:
  prometheus:
  postgres-us:
  kafka-us:
  postgres-eu:
  kafka-eu:
  postgres-ap:
  kafka-ap:

networks:
  us:
  eu:
  ap:
  between: { name: atoll-between }
