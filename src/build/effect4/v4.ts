/** Writes `effect-ghostdb/v4` into `dist/v4`, and the example programs for it into `dist/v4/examples`. */
import { editions } from "../editions.js"
import { buildLibrary } from "../library.js"
import { root } from "./paths.js"
import * as sources from "./sources.js"
import { withTranslatedLibrary } from "./translated.js"

export const buildV4 = async (): Promise<void> => {
  const examples = sources.filesOf(root, "examples").filter((file) => file.endsWith(".ts"))
  await withTranslatedLibrary(editions.v4.folder, examples, (project) => buildLibrary(project, editions.v4))
}
