name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      # .ci/run needs Debian 12 and root. It starts a Docker engine of its own, because the tests reach containers at 127.0.0.1.
      # That engine needs --privileged, and a volume: its overlay file system does not work inside another one.
      # The clone is copied, so that it belongs to root. --init removes the processes that the tests kill.
      - name: Run .ci/run on Debian 12
        run: |
          docker run --rm --init --privileged --cgroupns=host --shm-size=1g \
            --volume /var/lib/docker --volume "$GITHUB_WORKSPACE:/clone:ro" --env CI \
            node:24-bookworm bash -c 'cp -R /clone /atoll && exec /atoll/.ci/run'
