# The stages of .ci/run as parallel jobs. The parts of `.ci/run all` run each night, and on request.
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
          - { node: 20, stages: fast lint }
          - { node: 22, stages: fast }
          - { node: 24, stages: fast seeds node24 }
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
        run: sudo apt-get update && sudo apt-get install -y etcd-server etcd-client nghttp2-client strace
      - run: .ci/run ${{ matrix.stages }}

  parts:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v6
      - id: list
        run: echo "names=$(.ci/run parts | jq -Rnc '[inputs]')" >>"$GITHUB_OUTPUT"

  all:
    needs: parts
    runs-on: ubuntu-latest
    # etcd's own tests come from Debian 12. Tests of namespaces and mounts need the privileges.
    container:
      image: node:20-bookworm
      options: --privileged --init
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
        # The stages of `.ci/run platforms`.
        include: [{ part: pods }, { part: kubernetes }, { part: runtimes }, { part: wine }]
    steps:
      - uses: actions/checkout@v6
      - uses: mamba-org/setup-micromamba@v2
      - run: git config --global safe.directory "$PWD"
      # Each night has other seeds, even without a new commit.
      - run: SAMPLE=$((GITHUB_RUN_NUMBER * 1001)) .ci/run all ${{ matrix.part }}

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
      - run: npm run tool -- runtimes present
