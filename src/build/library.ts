/** Builds the library of one edition: its modules, their declarations, and its entry points. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join, relative } from "node:path"
import { build, transform } from "esbuild"
import { declarationsIn } from "./declarations.js"
import { type Edition, entryPoints } from "./editions.js"
import { writeEntries } from "./entries.js"
import { write } from "./files.js"
import { compile } from "./run.js"

/**
 * Strips the comments from a compiled module, since editors take them from the declarations. The compiler's
 * `removeComments` is not used, because it would also remove the annotations by which bundlers drop unused calls.
 */
const withoutComments = async (code: string): Promise<string> => (await transform(code)).code

/**
 * The compiled modules in `folder` that an entry point loads. The others have only types, or serve only the command,
 * whose bundle has its own copy.
 */
const modulesIn = async (folder: string): Promise<ReadonlyArray<string>> => {
  const { metafile } = await build({
    absWorkingDir: folder,
    entryPoints: entryPoints.map(({ module }) => `./${module}.js`),
    outdir: "unused",
    bundle: true,
    splitting: true,
    packages: "external",
    format: "esm",
    metafile: true,
    write: false,
    logLevel: "error"
  })
  return Object.keys(metafile.inputs).map((file) => join(folder, file))
}

/**
 * Compiles an edition, and writes its modules, declarations and entry points. `project` is the path of its tsconfig.
 */
export const buildLibrary = async (project: string, edition: Edition): Promise<void> => {
  const compiled = mkdtempSync(join(tmpdir(), "ghostdb-build-"))
  const publish = (file: string, text: string) => write(join(edition.modules, relative(compiled, file)), text)
  try {
    await compile(project, compiled)
    await Promise.all(
      (await modulesIn(compiled)).map(async (file) => publish(file, await withoutComments(readFileSync(file, "utf8"))))
    )
    for (const { file, text } of declarationsIn(compiled, edition)) publish(file, text)
  } finally {
    rmSync(compiled, { recursive: true })
  }
  await writeEntries(edition)
}
