name: Publish

# The tag vX.Y.Z publishes the release on npm. CONTRIBUTING.md says how to set this up.
on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency: publish

jobs:
  check:
    uses: ./.github/workflows/ci.yml
    with:
      stages: default release

  pack:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          package-manager-cache: false
      - run: npm ci
      - run: bash .github/pack.sh "$GITHUB_REF_NAME" "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
      - uses: actions/upload-artifact@v7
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
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: actions/download-artifact@v8
        with:
          name: packages
      # A version that is already there, such as the first one, is skipped.
      - name: Publish
        run: |
          version=${GITHUB_REF_NAME#v}
          if [ "$(npm view "effect-ghostdb@$version" version 2>/dev/null)" = "$version" ]; then
            echo "$version is already published"
          else
            npm publish ./*.tgz --provenance
          fi
