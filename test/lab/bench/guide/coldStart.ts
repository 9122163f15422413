/** The guide's table of cold starts: a program on Redis up to its first answer, as it is and bundled. */
import { readFile, writeFile } from "node:fs/promises"
import { join } from "node:path"
import { gzipSync } from "node:zlib"
import { Array as Arr, Effect } from "effect"
import { build } from "esbuild"
import { copyPackage, root, temporary } from "../builds.ts"
import { script } from "../processes.ts"
import { median, table } from "../report.ts"
import * as Servers from "../servers.ts"
import { shown } from "./cells.ts"

const imports = {
  "`effect`": `import { Effect, Schema } from "effect"`,
  "`effect/Effect`, `effect/Schema`": `import * as Effect from "effect/Effect"; import * as Schema from "effect/Schema"`
}

/** It sends the CPU milliseconds of its process after a miss. Its argument is the port of Redis. */
const program = `
import { GhostDB } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"

const quotes = GhostDB.store("quote", Schema.Struct({ symbol: Schema.String, price: Schema.Number }), { ttl: "5 minutes" })
const program = Effect.gen(function* () {
  yield* quotes.getOrElse(String(process.pid), Effect.succeed({ symbol: "AMZN", price: 3107.3 }))
  const { system, user } = process.cpuUsage()
  process.send((system + user) / 1000)
  yield* Effect.never
})
await Effect.runPromise(Effect.provide(program, Redis.layer({ url: "redis://127.0.0.1:" + process.argv[2] })))`

/** The guide's remedy for `ioredis`, which is CommonJS. */
const banner = { js: `import Mod from "node:module"; var require = Mod.createRequire(import.meta.url)` }

/** The package must be built. */
export const make = Effect.fnUntraced(function* (rounds: number) {
  const project = yield* temporary
  // Without a manifest of its own, the program would count as a part of this package.
  yield* Effect.promise(() => writeFile(join(project, "package.json"), "{}"))
  yield* copyPackage(root, join(project, "node_modules", "effect-ghostdb"))
  const programs = yield* Effect.forEach(Object.entries(imports), ([label, importing], at) =>
    Effect.promise(async () => {
      const [source, outfile] = [join(project, `program-${at}.mjs`), join(project, `bundle-${at}.mjs`)]
      await writeFile(source, importing + program)
      await build({
        entryPoints: [source],
        outfile,
        bundle: true,
        minify: true,
        format: "esm",
        platform: "node",
        banner
      })
      return { label, files: [source, outfile], kibibytes: gzipSync(await readFile(outfile)).length / 1024 }
    })
  )
  const { port } = yield* Servers.redis
  const cpuOf = (file: string) =>
    Effect.scoped(Effect.flatMap(script(file, [String(port)], []), ({ receive }) => Effect.map(receive, Number)))
  const round = Effect.forEach(programs, ({ files }) => Effect.forEach(files, cpuOf))
  // The first round reads the files from the disk.
  const all = Arr.drop(yield* Effect.replicateEffect(round, 1 + rounds), 1)
  return table([
    ["the program imports", "CPU ms", "bundled", "bundled ÷ not", "KiB gzipped"],
    ...programs.map(({ kibibytes, label }, at) => {
      const times = all.map((round) => ({ plain: round[at]![0]!, bundled: round[at]![1]! }))
      const figures = [
        times.map(({ plain }) => plain),
        times.map(({ bundled }) => bundled),
        times.map(({ bundled, plain }) => bundled / plain)
      ]
      return [label, ...figures.map((all) => shown(median(all))), shown(kibibytes)]
    })
  ])
}, Effect.scoped)
