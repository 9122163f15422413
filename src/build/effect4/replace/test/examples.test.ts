/** Runs every program in `examples` on Effect 4. For the main line, .ci/run does the same. */
import { execFile } from "node:child_process"
import { readdirSync } from "node:fs"
import { join } from "node:path"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"
import { beforeAll, describe, expect, it } from "@effect/vitest"
import { build } from "esbuild"

const root = fileURLToPath(new URL("..", import.meta.url))
const outdir = join(root, "build/examples")

const names = readdirSync(join(root, "examples"))
  .filter((file) => file.endsWith(".ts"))
  .map((file) => file.replace(/\.ts$/, ""))

describe.concurrent("examples", () => {
  // Bundled as JavaScript with all imports, which starts much faster than the sources.
  beforeAll(() =>
    build({
      entryPoints: names.map((name) => join(root, "examples", `${name}.ts`)),
      outdir,
      bundle: true,
      splitting: true,
      format: "esm",
      outExtension: { ".js": ".mjs" },
      platform: "node",
      // For dependencies that are CommonJS.
      banner: { js: 'import { createRequire as from } from "node:module"; const require = from(import.meta.url)' },
      tsconfig: join(root, "tsconfig.json"),
      logLevel: "warning"
    })
  )

  for (const name of names) {
    it(name, async () => {
      const { stdout } = await promisify(execFile)(process.execPath, [join(outdir, `${name}.mjs`)], {
        timeout: 110_000
      })
      if (name === "opentelemetry") {
        for (const exported of ["quotes", "ghostdb get", "failover", "db.client.operation.duration s"]) {
          expect(stdout).toContain(exported)
        }
      }
    })
  }
})
