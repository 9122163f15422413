/**
 * Writes `effect-ghostdb/v4` into `dist/v4`, and the example programs for it into `dist/v4/examples`. The library's
 * translated sources are there only while they are compiled.
 */
import { existsSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { join, relative } from "node:path"
import { editions } from "../editions.js"
import { write } from "../files.js"
import { importingV4 } from "../imports.js"
import { buildLibrary } from "../library.js"
import * as Surface from "./codemod/Surface.js"
import { effect4, root } from "./paths.js"
import * as sources from "./sources.js"

const { folder } = editions.v4

const config = {
  extends: "../../tsconfig.build.json",
  // Without `preserveSymlinks`, the compiler would follow the link `node_modules/effect`, and the declarations would
  // import Effect by its alias `effect4`.
  compilerOptions: { rootDir: "src", preserveSymlinks: true },
  include: ["src"],
  exclude: []
}

export const buildV4 = async (): Promise<void> => {
  if (!existsSync(effect4)) throw new Error(`effect-ghostdb/v4 needs ${relative(root, effect4)}: run npm ci`)
  const examples = sources.filesOf(root, "examples").filter((file) => file.endsWith(".ts"))
  const files = [...sources.modulesOf(root), ...examples]
  for (const [file, code] of sources.readAll(root, files, Surface.ofEffect(effect4))) {
    // The imports of `effect-ghostdb` in example programs and in comments are changed to `effect-ghostdb/v4`.
    write(join(folder, file), importingV4(code))
  }
  const [modules, project] = [join(folder, "node_modules"), join(folder, "tsconfig.json")]
  mkdirSync(modules)
  symlinkSync(effect4, join(modules, "effect"), "junction")
  writeFileSync(project, JSON.stringify(config))
  try {
    await buildLibrary(project, editions.v4)
  } finally {
    for (const path of [modules, project, join(folder, "src")]) rmSync(path, { recursive: true })
  }
}
