// Bun installs a git URL without building it. This file is in git, so that the error names the remedy.
import "../../dist/package-is-not-built/install-the-file-that-npm-pack-makes.js"

export * from "../../dist/node/with-effect-4.1-or-later-import/effect-ghostdb/v4.js"
