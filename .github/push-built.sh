#!/usr/bin/env bash
# Adds a packed release to the branch `built` of a repository, for package managers that do not build a git URL.
set -euo pipefail

usage="usage: push-built.sh FILE.tgz REPOSITORY"
tarball=$(realpath "${1:?$usage}")
repository=${2:?$usage}

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
tar --extract --gzip --file "$tarball" --strip-components 1
# With any of the scripts, a package manager would try to build the package again.
npm pkg delete scripts devDependencies typedocOptions
version=$(node --print 'require("./package.json").version')

git init --quiet --initial-branch built
# Lock files name commits of this branch, so it only ever grows.
existing=$(git ls-remote --heads "$repository" built)
if [ -n "$existing" ]; then
  git fetch --quiet "$repository" built
  git reset --quiet --soft FETCH_HEAD
fi
git add --all --force
if git diff --cached --quiet; then
  echo "the branch built has $version already"
  exit
fi
git -c user.name="effect-ghostdb" -c user.email="effect-ghostdb@localhost" commit --quiet --message "Build $version"
git push --quiet "$repository" built
