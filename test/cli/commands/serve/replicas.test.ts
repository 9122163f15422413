import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option } from "effect"
import { GhostDB, GhostDBLive, NodesFile, Ring } from "effect-ghostdb"
import { listen } from "../../../client/discovery/listen.ts"
import { recorder } from "../../../support/recorder.ts"
import { until } from "../../../support/until.ts"
import { runHere, startHere } from "../../support.ts"

/** Runs `serve`, which may find a file of an earlier run. The key is on different nodes with 1 and with 40 points. */
const serving = Effect.fnUntraced(function* (options: ReadonlyArray<string>, found?: string) {
  const folder = yield* Effect.acquireRelease(
    Effect.sync(() => mkdtempSync(join(tmpdir(), "ghostdb-"))),
    (folder) => Effect.sync(() => rmSync(folder, { recursive: true }))
  )
  const file = join(folder, "gdb.conf")
  if (found !== undefined) writeFileSync(file, found)
  const { stderr } = yield* startHere(["serve", "--port", "0", "--file", file, ...options])
  yield* until("serve has started or failed", () => stderr() !== "")
  expect(stderr()).toContain("Ctrl-C ends them")
  const text = readFileSync(file, "utf8")
  const { nodes } = yield* Effect.fromResult(NodesFile.parse(file, text))
  const ownerOf = (key: string, replicas: number) => Ring.owner(Ring.make(nodes, { replicas }), key)
  const key = Array.from({ length: 1000 }, (_, id) => `user:${id}`).find((key) => ownerOf(key, 1) !== ownerOf(key, 40))!
  const run = (line: string) => runHere(line.split(" "), { nodes: file, input: text })
  return { file, key, nodes, owner: ownerOf(key, 40), run }
})

describe("ghostdb serve --replicas", () => {
  it.live("has a help that says how uneven the shares of the default nodes stay", () =>
    Effect.gen(function* () {
      const help = (yield* runHere(["serve", "--help"])).stdout.replace(/\s+/g, " ")
      const ring = Ring.make(["127.0.0.1:7991", "127.0.0.1:7992", "127.0.0.1:7993"], { replicas: 500 })
      const owners = Array.from({ length: 9000 }, (_, id) => Ring.owner(ring, `user:${id}`))
      const counts = [...new Set(owners)].map((node) => owners.filter((owner) => owner === node).length)
      expect(help).toContain(`${(Math.max(...counts) / 3000).toFixed(1)} times an even share`)
    })
  )

  it.live("gives programs and commands the same ring", () =>
    Effect.gen(function* () {
      const { file, key, owner, run } = yield* serving(["--replicas", "40"])
      expect(yield* run(`put ${key} 1`)).toEqual({ code: 0, stdout: "STORED\n", stderr: "" })
      expect(yield* Effect.provide(GhostDB.get(key), GhostDBLive(file))).toEqual(Option.some(1))
      for (const line of ["get --explain", "get --explain --nodes -", "ring", "ring --live"]) {
        const { stderr, stdout } = yield* run(`${line} ${key} --json`)
        const answer = JSON.parse(stdout)
        expect([answer.node ?? answer.owner, stderr]).toEqual([owner, ""])
      }
      expect((yield* run("ring --json")).stdout).toMatch(/^\{"replicas":40,/)
      const overridden = yield* run("ring --json --replicas 7")
      expect(overridden.stdout).toMatch(/^\{"replicas":7,/)
      expect(overridden.stderr).toContain("is 7, and overrides the 40 of the nodes file")
    })
  )

  it.live("is not inherited from a nodes file that an earlier run left behind", () =>
    Effect.gen(function* () {
      const { file } = yield* serving(["--replicas", "40"])
      const left = readFileSync(file, "utf8").replace(/process \d+/, "process 99999999")
      expect((yield* serving([], left)).nodes.replicas).toBeUndefined()
    })
  )

  it.live("names the line to write if it writes no file", () =>
    Effect.gen(function* () {
      const { code, stderr } = yield* runHere(["serve", "--port", "0", "--entries", "9", "--replicas", "40"])
      expect([code, stderr]).toEqual([2, expect.stringContaining("# ghostdb: replicas=40")])
    })
  )
})

it.live("a command with another ring than the programs says so on standard error, and alarms none of them", () =>
  Effect.gen(function* () {
    const { file, key, nodes, run } = yield* serving([])
    const { layer, lines } = recorder()
    yield* run(`put ${key} 1`)
    yield* Effect.provide(Effect.provide(GhostDB.ping, GhostDBLive(file, { replicas: 40 })), layer)
    expect(lines).toEqual([])
    for (const line of ["get", "get --explain", "ring", "ring --live", "delete"]) {
      const { code, stderr, stdout } = yield* run(`${line} ${key} --json`)
      expect([code, JSON.parse(stdout).key]).toEqual([0, key])
      expect(stderr).toMatch(/^ghostdb: .*replicas is 1 here, and 40 there.*\n$/)
    }
    for (const line of [`put ${key} 1 --replicas 40`, `size --nodes ${nodes[0]}`, "ping"]) {
      expect((yield* run(line)).stderr).toBe("")
    }
  })
)

it.live("a command warns of a misspelled line beside a repeated address, in each kind of source", () =>
  Effect.gen(function* () {
    const { file } = yield* serving([])
    const input = "a\na\n# ghostdb: replica=500\n"
    writeFileSync(file, input)
    const url = `http://${yield* listen((_, response) => response.end(input))}`
    for (const nodes of [file, "-", url]) {
      const { code, stderr, stdout } = yield* runHere(["ring", "--json"], { nodes, input })
      expect([code, JSON.parse(stdout).replicas]).toEqual([0, 1])
      expect(stderr).toContain(
        'line 3: this comment does not set replicas, which takes the form "# ghostdb: replicas=500"'
      )
    }
  })
)
