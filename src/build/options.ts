/** The options of tsdown that all parts of the build share. */
import { join } from "node:path"
import type { InlineConfig } from "tsdown"

export const root = join(import.meta.dirname, "../..")

export const common = {
  config: false,
  cwd: root,
  tsconfig: "tsconfig.build.json",
  fixedExtension: false,
  dts: false,
  logLevel: "warn",
  report: false,
  // The command loads some modules at once that the library loads on demand.
  checks: { pluginTimings: false, ineffectiveDynamicImport: false }
} satisfies InlineConfig
