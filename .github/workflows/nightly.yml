name: Nightly

# What takes too long for each change.
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      stages:
        description: Stages or groups of .ci/run, with spaces between them
        default: default nightly

permissions:
  contents: read

jobs:
  stages:
    uses: ./.github/workflows/ci.yml
    with:
      stages: ${{ inputs.stages || 'default nightly' }}
