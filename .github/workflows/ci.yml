name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  run:
    strategy:
      fail-fast: false
      matrix:
        node: [20, 22, 24]
    runs-on: ubuntu-latest
    # Runs as root, who may install the servers and the browser that some tests need.
    container: node:${{ matrix.node }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      # The folder belongs to another user, and a test clones it.
      - run: git config --global safe.directory '*'
      - run: bash .ci/run
