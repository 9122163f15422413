#!/usr/bin/env bash
# Packs a release into build/packages, with links to its repository.
set -euo pipefail
cd "$(dirname "$0")/.."

usage="usage: pack.sh vVERSION https://github.com/OWNER/NAME"
tag=${1:?$usage}
repository=${2:?$usage}

version=$(node --print 'require("./package.json").version')
if [ "$tag" != "v$version" ]; then
  echo "the tag is $tag, but package.json has the version $version" >&2
  exit 1
fi

npm pkg set repository.type=git "repository.url=git+$repository.git" \
  "homepage=$repository#readme" "bugs.url=$repository/issues"

rm -rf build/packages
mkdir -p build/packages
npm pack --pack-destination build/packages
