/**
 * Times each way to read and write on each server, beside its bare operation and beside another build.
 *
 *   --against DIR   the other build, by default the previous release
 *   --only SERVER   `a node`, `Redis`, `memory`, `PostgreSQL` or `command`. Can be given several times
 *   --rounds N      default 7
 *   --no-build      measures `dist` as it is
 */
import { execFileSync } from "node:child_process"
import { join } from "node:path"
import { parseArgs } from "node:util"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect } from "effect"
import { folderOf, previous } from "../../../support/releasedCode.ts"
import { buildPackage, root, scriptIn, staged } from "../builds.ts"
import { host, urlOfDatabase } from "../calls/Place.ts"
import { shown } from "../guide/cells.ts"
import * as Places from "../guide/places.ts"
import { type Script, script } from "../processes.ts"
import { median, table } from "../report.ts"
import * as Servers from "../servers.ts"
import type { Round } from "./process.ts"

const servers = ["a node", "Redis", "memory", "PostgreSQL"]

const { values: args } = parseArgs({
  options: {
    against: { type: "string", default: previous },
    only: { type: "string", multiple: true, default: [...servers, "command"] },
    rounds: { type: "string", default: "7" },
    "no-build": { type: "boolean", default: false }
  }
})
const rounds = Number(args.rounds)

/** The cells of one size, from rounds that each have the times of this build, the other, and the bare operation. */
const cellsOf = (times: ReadonlyArray<ReadonlyArray<number>>) => [
  shown(median(times.map(([own]) => own!))),
  ...[1, 0].map((build) => shown(median(times.map((round) => round[build]! / round[2]!))))
]

/** Starts a server of its own for a process, and gives its address. */
const serverFor = Effect.fnUntraced(function* (server: string, build: string) {
  if (server === "memory") return ""
  if (server === "PostgreSQL") return urlOfDatabase((yield* (yield* Places.onPostgres).places).place)
  return String((yield* server === "Redis" ? Servers.redis : Servers.one(scriptIn(build, "server"), "standalone")).port)
})

const linesOf = Effect.fnUntraced(function* (server: string, builds: ReadonlyArray<string>) {
  // The bare operations have a process of their own, so that no build pays for their garbage and their compilation.
  const [own, other, bare] = (yield* Effect.forEach([...builds, builds[0]!], (build) =>
    Effect.flatMap(serverFor(server, build), (address) => script(scriptIn(build, "ways/process"), [server, address]))
  )) as [Script, Script, Script]
  const [labels] = yield* Effect.all([own.receive, other.receive, bare.receive])
  return yield* Effect.forEach(
    labels as ReadonlyArray<string>,
    Effect.fnUntraced(function* (label) {
      const line = [`${server}: ${label}`]
      for (const size of ["small", "large"] as const) {
        const ask = (process: Script, side: Round["side"], millis: number) =>
          Effect.map(process.ask({ label, size, side, millis } satisfies Round), Number)
        const round = (millis: number, ofBare = millis) =>
          Effect.all([ask(own, "own", millis), ask(other, "own", millis), ask(bare, "bare", ofBare)])
        // V8 optimizes code by how often it has run, and the large value finds that done.
        yield* size === "small" ? round(1200, 300) : round(60)
        line.push(...cellsOf(yield* Effect.replicateEffect(round(40), rounds)))
      }
      return line
    })
  )
}, Effect.scoped)

/** The time from the start of `ghostdb get` to its end, beside that of an empty program. */
const ofCommand = Effect.fnUntraced(function* (builds: ReadonlyArray<string>) {
  const { port } = yield* Servers.one(scriptIn(builds[0]!, "server"), "standalone")
  const microsOf = (words: ReadonlyArray<string>) => {
    const began = performance.now()
    execFileSync(process.execPath, words, { stdio: "ignore" })
    return 1000 * (performance.now() - began)
  }
  const command = (build: string, ...words: ReadonlyArray<string>) =>
    microsOf([join(build, "dist/cli/main.js"), ...words, "--nodes", `${host}:${port}`])
  for (const build of builds) command(build, "put", "key", "1")
  const round = () => [...builds.map((build) => command(build, "get", "key")), microsOf(["--eval", "0"])]
  return ["the start of `ghostdb get`", ...cellsOf(Array.from({ length: 2 * rounds }, round)), "", "", ""]
}, Effect.scoped)

Effect.gen(function* () {
  if (!args["no-build"]) yield* buildPackage
  const builds = [yield* staged(root), yield* staged(folderOf(args.against))]
  const lines = [["way", ...["small", "large"].flatMap((size) => [`${size}, µs`, "÷ bare, before", "÷ bare"])]]
  for (const server of servers) if (args.only.includes(server)) lines.push(...(yield* linesOf(server, builds)))
  if (args.only.includes("command")) lines.push(yield* ofCommand(builds))
  yield* Console.log(table(lines))
}).pipe(Effect.scoped, NodeRuntime.runMain)
