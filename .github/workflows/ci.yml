name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: .ci/in-container

  # Each has a machine of its own, because drills and full scenarios limit durations.
  nightly:
    name: nightly (${{ matrix.name }})
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        include:
          # The time gives seeds that have never run. The output names each seed that fails.
          - name: new seeds
            command: npm run sim -- --seed "$(date +%s)" --seeds 500
          - name: drills
            command: npm run drills
          - name: full scenarios
            command: npm run test:scenarios
          - name: soak
            command: npm run bench -- --only soak --check
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: .ci/in-container ${{ matrix.command }}
