apiVersion: v2
name: atoll
description: The processes of one region of Atoll. Postgres and Kafka are not part of it.
type: application
version: 0.3.0
appVersion: 0.3.0
