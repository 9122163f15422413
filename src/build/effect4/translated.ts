/** Puts the library's sources, translated to Effect 4, into a folder for as long as a compiler needs them. */
import { existsSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { join, relative } from "node:path"
import { write } from "../files.js"
import { importingV4 } from "../imports.js"
import * as Surface from "./codemod/Surface.js"
import { effect4, root } from "./paths.js"
import * as sources from "./sources.js"

/**
 * Translates the library into `src` below `folder`, and calls `use` with the path of a tsconfig for it. The library is
 * removed afterwards. `others` are more files to translate, which stay.
 */
export const withTranslatedLibrary = async (
  folder: string,
  others: ReadonlyArray<string>,
  use: (project: string) => Promise<void>
): Promise<void> => {
  if (!existsSync(effect4)) throw new Error(`effect-ghostdb/v4 needs ${relative(root, effect4)}: run npm ci`)
  for (const [file, code] of sources.readAll(
    root,
    [...sources.modulesOf(root), ...others],
    Surface.ofEffect(effect4)
  )) {
    // The imports of `effect-ghostdb` in example programs and in comments are changed to `effect-ghostdb/v4`.
    write(join(folder, file), importingV4(code))
  }
  const [modules, project] = [join(folder, "node_modules"), join(folder, "tsconfig.json")]
  mkdirSync(modules)
  symlinkSync(effect4, join(modules, "effect"), "junction")
  const config = {
    extends: join(root, "tsconfig.build.json"),
    // Without `preserveSymlinks`, the compiler would follow the link `node_modules/effect`, and the declarations would
    // import Effect by its alias `effect4`.
    compilerOptions: { rootDir: "src", preserveSymlinks: true },
    include: ["src"],
    exclude: []
  }
  writeFileSync(project, JSON.stringify(config))
  try {
    await use(project)
  } finally {
    for (const path of [modules, project, join(folder, "src")]) rmSync(path, { recursive: true })
  }
}
