/** The simulation and the model, each on sources that lack one mechanism against old values. Their judges must notice. */
import { spawnSync } from "node:child_process"
import { mkdtempSync, readFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { build, type Plugin } from "esbuild"
import { expect, it } from "vitest"
import { bundling } from "../../prebuilt.ts"
import { isInstalled } from "../../redis/programs.ts"
import { firstDefaultSeed } from "../model/generate/defaults.ts"
import { firstLostRemovalSeed } from "../model/generate/lostRemovals.ts"

/** A file of `src`, a text in it, and what replaces that. */
type Cut = readonly [file: string, from: string, to: string]

/** A laboratory's folder, and its arguments. */
type Run = readonly [folder: string, args: string]

const simulation = (kind: string): Run => ["simulation", `--${kind} --seeds 40 --brief`]
const model = (servers: string, from: number): Run => [
  "model",
  `--servers ${servers} --from ${from} --seeds 40 --stories 0`
]

const faultEpochs: Cut = ["core/backend/FaultEpochs.ts", "if (epoch >= this.#trustedFrom) return false", "return false"]

const mechanisms: Readonly<Record<string, readonly [Cut, Run, finding: RegExp]>> = {
  "fault epochs on nodes": [faultEpochs, model("nodes", firstLostRemovalSeed), /R[14], an old value/],
  "fault epochs on Redis": [faultEpochs, model("redis", firstLostRemovalSeed), /R[14], an old value/],
  receipts: [
    ["server/node/WriteReceipts.ts", "this.#young.set(lane, { serial: idempotencyKey.serial, outcome })", ""],
    simulation("defaults"),
    /anAddDoesNotDenyItsOwnValue/
  ],
  fences: [
    ["server/Commands.ts", 'fence !== "" && !holds(fence, key, fallback)', "false"],
    model("nodes", firstDefaultSeed),
    /R[14], an old value/
  ],
  "tag versions from before a load": [
    [
      "cache/tags/Dependencies.ts",
      "const doubtful = this.#doubtful(own)",
      "return Effect.map(this.#versions(keys), (late) => late.forEach((state, key) => this.states.set(key, state)))"
    ],
    model("nodes", firstDefaultSeed),
    /R[14], an old value/
  ],
  "an honest flush": [
    ["client/commands/Admin.ts", " && !hasMissedNode(env, answered)", ""],
    simulation("defaults"),
    /aFlushThatAnswersFlushedHasReachedEveryNode/
  ],
  gossip: [
    ["cache/partitions/Gossip.ts", "gossip.isNeeded ? gossip : undefined", "undefined"],
    simulation("partitions"),
    /noReadGetsWhatAWriteReplaced/
  ],
  forwarding: [
    ["cache/partitions/NodeReports.ts", "yield* this.forwarding.send(writes, this.record, reached.keys())", ""],
    simulation("partitions"),
    /noReadGetsWhatAWriteReplaced/
  ]
}

const without = ([file, from, to]: Cut): Plugin => ({
  name: "cut",
  setup: ({ onLoad }) =>
    onLoad({ filter: new RegExp(`/src/${file}$`) }, ({ path }) => {
      const source = readFileSync(path, "utf8")
      expect(source).toContain(from)
      return { contents: source.replace(from, to), loader: "ts" }
    })
})

for (const [name, [cut, [folder, args], finding]] of Object.entries(mechanisms)) {
  it.skipIf(args.includes("redis") && !isInstalled)(
    `the ${folder} fails without ${name}`,
    { timeout: 900_000 },
    async () => {
      const outdir = mkdtempSync(join(tmpdir(), "mechanism-"))
      const entryPoints = [`test/lab/${folder}/main.ts`]
      await build({ ...bundling, entryPoints, outdir, outExtension: { ".js": ".mjs" }, plugins: [without(cut)] })
      const { stderr, stdout } = spawnSync(process.execPath, [join(outdir, "main.mjs"), ...args.split(" ")])
      expect(`${stdout}${stderr}`).toMatch(finding)
    }
  )
}
