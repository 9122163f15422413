name: Publish

# The tag v0.x.y publishes 0.x.y for Effect 3, and 1.x.y for Effect 4. CONTRIBUTING.md says how to set this up.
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
    runs-on: ubuntu-latest
    timeout-minutes: 10
    environment: npm
    permissions:
      id-token: write # npm trusts this workflow by its OIDC token, so there is no secret
    steps:
      - uses: actions/setup-node@v5
        with:
          node-version: 24 # trusted publishing needs npm 11.5.1
      - uses: actions/download-artifact@v5
        with:
          name: packages
      # The registry refuses two writes to a package at once, so the editions go one after the other.
      # One that is already there is skipped, so that the job can be run again after a failure.
      - name: Publish
        run: |
          publish() {
            local version
            version=$(tar -xzOf "$1" package/package.json | jq --raw-output .version)
            if [ "$(npm view "effect-ghostdb@$version" version 2>/dev/null)" = "$version" ]; then
              echo "$version is already published"
            else
              npm publish "$1" --tag "$2" --provenance
            fi
          }
          publish ./effect3/*.tgz effect3
          publish ./effect4/*.tgz latest
