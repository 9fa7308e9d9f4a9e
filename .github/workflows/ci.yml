# The stages of .ci/run as parallel jobs. Those of `.ci/run release` run each night, and on request.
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
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  change:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        include:
          - { node: 20, stages: lint fast }
          - { node: 22, stages: fast }
          - { node: 24, stages: seeds fast node24 }
          - { node: 26, stages: fast }
          - { node: 24, stages: scopes }
          - { node: 20, stages: tools driver slow samples }
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: ${{ matrix.node }}
          cache: npm
      - if: contains(matrix.stages, 'tools')
        run: sudo apt-get update && sudo apt-get install -y etcd-server etcd-client nghttp2-client
      - run: .ci/run ${{ matrix.stages }}

  release:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    # etcd's own tests come from Debian 12. Tests of namespaces and mounts need the privileges.
    container:
      image: node:${{ matrix.node }}-bookworm
      options: --privileged --init
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        include:
          - { node: 20, stages: driver more-slow, shard: 1/4 }
          - { node: 20, stages: driver more-slow, shard: 2/4 }
          - { node: 20, stages: driver more-slow, shard: 3/4 }
          - { node: 20, stages: driver more-slow, shard: 4/4 }
          - { node: 20, stages: driver new-driver }
          - { node: 20, stages: etcd }
          - { node: 20, stages: driver runtimes wine }
          - { node: 24, stages: more-seeds more-node24 }
          - { node: 24, stages: more-scopes docs }
          - { node: 24, stages: pods }
    steps:
      - uses: actions/checkout@v6
      - uses: mamba-org/setup-micromamba@v2
      - run: git config --global safe.directory "$PWD"
      - run: .ci/run tools more-tools ${{ matrix.stages }}
        env:
          ALL_CASES: 1
          SHARD: ${{ matrix.shard }}

  systems:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        system: [windows-latest, macos-latest]
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 24
          cache: npm
      - run: npm run runtimes -- present
