/** The sources of the edition for Effect 4. Those in `dist` may be old, or not there. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import * as Surface from "../../src/build/effect4/codemod/Surface.js"
import * as sources from "../../src/build/effect4/sources.js"
import { root } from "../support/compiler.ts"

const translate = (folder: string, further: ReadonlyArray<string>): void => {
  // The build's own paths lead elsewhere in a test, which imports a compiled copy of its modules.
  const surface = Surface.ofEffect(join(root, "node_modules/effect4"))
  for (const [file, code] of sources.readAll(root, [...sources.modulesOf(root), ...further], surface)) {
    mkdirSync(dirname(join(folder, file)), { recursive: true })
    writeFileSync(join(folder, file), code)
  }
}

/** Translates the library and further files of the project into a folder, which lasts while it is used. */
export const withTranslated = async <A>(
  further: ReadonlyArray<string>,
  use: (folder: string) => Promise<A>
): Promise<A> => {
  // The folder is within the project, so that the modules find its packages.
  mkdirSync(join(root, "build"), { recursive: true })
  const folder = mkdtempSync(join(root, "build", "v4-"))
  try {
    translate(folder, further)
    return await use(folder)
  } finally {
    rmSync(folder, { recursive: true })
  }
}
