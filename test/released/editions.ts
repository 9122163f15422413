/** The two editions of the package, each of which has a record of its declarations. */
import { join } from "node:path"

/** For each edition: what programs import, the folder of its built declarations, and the file of its record. */
export const editions = {
  root: { name: "effect-ghostdb", built: "dist", record: "declarations.ts" },
  v4: { name: "effect-ghostdb/v4", built: "dist/v4/lib", record: "declarations-v4.ts" }
} as const

/** The edition for Effect 3 is the package's root, and that for Effect 4 is `v4`. */
export type Edition = keyof typeof editions

/** The compiler's `paths` by which `effect` means the Effect 4 that a project installs under an alias. */
export const effect4In = (project: string): Record<string, Array<string>> => {
  const folder = join(project, "node_modules/effect4/dist")
  return {
    effect: [join(folder, "index.d.ts")],
    "effect/*": [join(folder, "*.d.ts"), join(folder, "*/index.d.ts")]
  }
}
