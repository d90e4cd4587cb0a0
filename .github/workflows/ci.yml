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

  # Each has a machine of its own, because the long tests limit durations.
  nightly:
    name: nightly (${{ matrix.part }})
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        part:
          - in-memory
          - adapters
          - integration
          - packages
          - containers
          - seeds
          - faults
          - strong
          - histories
          - distance
          - lifecycle
          - retention
          - power-cut
          - browsers
          - tour
          - nest-versions
          - mutants
          - shared-requests
          - drills-1
          - drills-2
          - upgrade
          - soak
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # The upgrade builds an earlier commit.
          fetch-depth: 0
      - run: .ci/in-container npm run test:long -- ${{ matrix.part }}
      - if: failure() && startsWith(matrix.part, 'drills')
        uses: actions/upload-artifact@v7
        with:
          name: reports-${{ matrix.part }}
          path: .atoll/reports
          include-hidden-files: true
