name: CI

# Each stage of .ci/run is a job. CONTRIBUTING.md says what they do.
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      stages:
        description: Stages or groups of .ci/run, with spaces between them
        type: string
        required: true

permissions:
  contents: read

concurrency:
  group: ci-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  list:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
      - uses: actions/checkout@v7
      - id: list
        shell: bash
        env:
          NAMES: ${{ inputs.stages || 'default' }}
        run: |
          stages=$(xargs bash .ci/run --list <<<"$NAMES" | jq --raw-input --null-input --compact-output '[inputs]')
          echo "stages=$stages" >>"$GITHUB_OUTPUT"

  stage:
    name: ${{ matrix.stage }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.list.outputs.stages) }}
    runs-on: ubuntu-latest
    # Runs as root, who may install the servers and the browser that some tests need.
    container: node:26
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          # The stage `bytes` takes the previous release from the history.
          fetch-depth: ${{ matrix.stage == 'bytes' && '0' || '1' }}
      # The folder belongs to another user, and some stages clone it.
      - run: git config --global safe.directory '*'
      # It installs Valkey, and PostgreSQL 12 and 18.
      - uses: mamba-org/setup-micromamba@v3
        if: contains(fromJSON('["valkey", "postgres"]'), matrix.stage)
        with:
          init-shell: none
      - run: bash .ci/run ${{ matrix.stage }}
