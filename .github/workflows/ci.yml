name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: .ci/in-container

  macos:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      # The runner has Java and Maven.
      - run: brew install postgresql@18
      - run: npm ci
      - run: npm test
      - run: npm run test:one -- stack-lifecycle.it.long stop-stack.it.long
      - run: npm start -- --servers --once
      - run: npm run pack

  # Servers need WSL, so this job has only regions in memory. Many home directories have a space in their
  # path.
  windows:
    runs-on: windows-2025
    timeout-minutes: 30
    defaults:
      run:
        shell: cmd
        working-directory: with space
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          path: with space
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: npm ci
      - run: npm start -- --once
      - run: npm run pack
      - run: npm run test:one -- npm-scripts
      # With CI, the missing servers would be a failure.
      - run: set "CI=" && npm test

  # With development dependencies, because the bundles contain some of them.
  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: npm audit --package-lock-only --include=dev --audit-level=high

  release-files:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: npm ci --ignore-scripts
      - run: npm run release -- --dry-run
      - if: github.ref_type == 'tag'
        uses: actions/upload-artifact@v7
        with:
          name: release
          path: dist/release
          if-no-files-found: error

  # Each has a machine of its own, because searches and measurements need an idle one.
  nightly:
    name: nightly (${{ matrix.command }})
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # A finding or a missed target fails its job, but only a verdict fails the workflow.
    continue-on-error: ${{ !startsWith(matrix.command, 'npm run test:long') }}
    strategy:
      fail-fast: false
      matrix:
        command:
          # Verdicts
          - npm run test:long -- in-memory
          - npm run test:long -- adapters
          - npm run test:long -- integration
          - npm run test:long -- packages
          - npm run test:long -- containers
          - npm run test:long -- seeds
          - npm run test:long -- faults
          - npm run test:long -- strong
          - npm run test:long -- histories
          - npm run test:long -- distance
          - npm run test:long -- lifecycle
          - npm run test:long -- retention
          - npm run test:long -- power-cut
          - npm run test:long -- browsers
          - npm run test:long -- tour
          - npm run test:long -- nest-versions
          - npm run test:long -- drills-1
          - npm run test:long -- drills-2
          - npm run test:long -- mutants
          - npm run test:long -- shared-requests
          - npm run test:long -- upgrade
          - npm run test:long -- upgrade-since-first
          # Searches
          - npm run test:search -- in-memory
          - npm run test:search -- adapters
          - npm run test:search -- integration
          - npm run test:search -- packages
          - npm run test:search -- containers
          - npm run test:search -- seeds
          - npm run test:search -- faults
          - npm run test:search -- histories
          - npm run test:search -- lifecycle
          - npm run test:search -- browsers
          - npm run test:search -- nest-versions
          # Measurements. The soak's default of 2,000,000 changes takes up to 34 minutes.
          - npm run bench -- --only soak --check --changes 1500000
          - node bin/atoll.js drill run drills/[a-d]*.ts --reports .atoll/reports/drills
          - node bin/atoll.js drill run drills/[e-z]*.ts --reports .atoll/reports/drills
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # The upgrade builds an earlier commit.
          fetch-depth: 0
      - run: .ci/in-container ${{ matrix.command }}
      - if: failure() && contains(matrix.command, '--reports')
        uses: actions/upload-artifact@v7
        with:
          name: reports-${{ strategy.job-index }}
          path: .atoll/reports
          include-hidden-files: true
