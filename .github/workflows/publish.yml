name: Publish

# The tag v0.3.1 publishes 0.3.1 for Effect 3, and 1.3.1 for Effect 4.
on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency: publish

jobs:
  check:
    uses: ./.github/workflows/ci.yml

  pack:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 24
          package-manager-cache: false
      - run: npm ci
      - run: bash .github/pack.sh "$GITHUB_REF_NAME" "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: build/packages

  # Only this job has the right to publish, and it runs no code of any dependency.
  publish:
    needs: [check, pack]
    strategy:
      # If one edition fails, its job can be run again alone.
      fail-fast: false
      matrix:
        include:
          - { edition: effect3, tag: effect3 }
          - { edition: effect4, tag: latest }
    runs-on: ubuntu-latest
    timeout-minutes: 10
    environment: npm
    permissions:
      id-token: write # for npm's provenance
    steps:
      - uses: actions/setup-node@v5
        with:
          node-version: 24
      - uses: actions/download-artifact@v5
        with:
          name: packages
      - name: Publish
        env:
          EDITION: ${{ matrix.edition }}
          TAG: ${{ matrix.tag }}
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }}
        run: |
          registry=$(npm config get registry)
          npm config set "${registry#https:}:_authToken" "\${NPM_TOKEN}"
          npm publish ./"$EDITION"/*.tgz --tag "$TAG"
