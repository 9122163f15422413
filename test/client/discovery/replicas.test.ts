import { mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { describe, expect, it } from "@effect/vitest"
import { Config, Effect, Layer } from "effect"
import { Client, GhostDB, GhostDBLive, NodeServer, NodesFile, Ring, SocketTransport } from "effect-ghostdb"
import * as Lines from "../../../src/client/discovery/Lines.ts"
import * as NodeRemovals from "../../../src/client/discovery/NodeRemovals.ts"
import { host } from "../../support/host.ts"
import { recorder } from "../../support/recorder.ts"
import { listen } from "./listen.ts"
import { logged, makeLogs } from "./observe.ts"

const listIn = (content: string) => {
  const result = Lines.ofContent(content)
  if (!result.ok) throw new Error(`${result.problem.line}: ${result.problem.reason}`)
  return result.parsed.nodes
}

describe("the line with replicas in a nodes file", () => {
  it.each([
    "# ghostdb: replicas=40\na\nb\n",
    "\ufeff# ghostdb: replicas=40\r\na\r\nb",
    "a\rb\r\t#GhostDB : Replicas = 40 ",
    "#\u00a0ghostdb:\u00a0replicas: 40 # since May\na\nb",
    "a # ghostdb: replicas 40\nb",
    "# ghostdb: replicas=40\na\n# ghostdb: replicas=40\nb"
  ])("is read in %j", (content) => {
    expect([...listIn(content), listIn(content).replicas]).toEqual(["a", "b", 40])
  })

  it.each(["# replicas: 3", "# GHOSTDB_REPLICAS=40", "# GhostDB: replicas in Paris", "# # ghostdb: replicas=40"])(
    "is not the comment %j",
    (comment) => expect(Object.entries(listIn(`${comment}\na`))).toEqual([["0", "a"]])
  )

  const warnedLines = (content: string) => {
    const result = Lines.ofContent(content)
    return result.ok ? result.parsed.warnings.map(({ line }) => line) : result.problem
  }

  it.each([
    "# ghostdb replicas=40",
    "# ghostdb: replica=40",
    "# ghostdb: replcias = 40",
    "# ghostbd: replicas=40",
    "# ghost-db: replicas 40",
    "# ghostdb.replicas=40",
    "# GHOSTDB_REPLICAS=40",
    "# replicas=40",
    "#replicas: 40 # since May",
    "b # gostdb: replikas=40",
    "## ghostdb: replicas=40",
    "### ghostdb: replicas=40 ###",
    "#! ghostdb: replicas=40",
    "b # rack 2 # ghostdb: replicas=40",
    "# ghostdb: port=7992",
    "# ghostdb: port 7992",
    "# ghostdb: vnodes: 40",
    "# ghostdb: version=2",
    "# ghostdb: port=7992, replicas=40",
    "# GhostDB: protocol = https",
    "# GHOSTDB_DEFAULT_PORT=7992",
    "b # ghostdb: weight=2"
  ])("is not set by %j, which gets a warning", (line) => {
    expect([listIn(`a\n${line}`).replicas, warnedLines(`a\n${line}`)]).toEqual([undefined, [2]])
  })

  it.each([
    "# ghostdb: replicas=40",
    "# # ghostdb: replicas=40",
    "# GhostDB: replicas in Paris",
    "# ghostdb: production",
    "# ghostdb nodes 2024",
    "# ghostdb: https://wiki.invalid/cache",
    "# replica 2",
    "# replaced: 2024",
    "# postgres replicas: 2",
    "b # replica: 2"
  ])("is no reason for a warning about %j", (line) => expect(warnedLines(`a\n${line}`)).toEqual([]))

  it("is set beside another setting, whose warning does not show its value", () => {
    const content = "a\n# ghostdb: replicas=40 # ghostdb: token=secret"
    const result = Lines.ofContent(content)
    expect([listIn(content).replicas, warnedLines(content)]).toEqual([40, [2]])
    expect(result.ok && Lines.misspellings(result.parsed.warnings)).toEqual([
      expect.stringMatching(/sets nothing.*…"$/)
    ])
  })

  it.each([
    ["10.0.0.1:7991:2", "takes no weight"],
    ["cache:7991:2", "takes no weight"],
    ["[::1]:7991:2", "takes no weight"],
    ["fe80::1", "goes in brackets"],
    ["1:2:3:4:5:6:7:8", "goes in brackets"],
    ["; note", "begins with #"],
    ["// note", "begins with #"],
    ["a ; note", "begins with #"],
    ["a; b", "one address a line"]
  ])("is not all that a line may try: %j is refused for its cause", (line, cause) => {
    expect(() => listIn(line)).toThrow(cause)
  })

  it.each(["", "0", "-1", "4.5", "4 0", "1e2", "forty", "65537"])("is refused with the number %j", (number) => {
    expect(() => listIn(`a\n# ghostdb: replicas=${number}`)).toThrow(/^2: replicas must be a whole number/)
  })

  it("is refused if another line has another number, or if it is no comment", () => {
    expect(() => listIn("# ghostdb: replicas=40\na\n# ghostdb: replicas=4")).toThrow("3: line 1 sets replicas to 40")
    expect(() => listIn("replicas=40\na")).toThrow("# ghostdb: replicas=500")
  })

  it("changes the number only when the file has been stable, because it may be half written", () => {
    let state = NodeRemovals.make(listIn("a\n# ghostdb: replicas=40"))
    const read = (content: string, now: number) => {
      state = NodeRemovals.read(state, { nodes: listIn(content), lacksFinalNewline: true }, now, 2000)
      return [NodeRemovals.nodes(state).replicas, NodeRemovals.confirmAt(state, 2000)]
    }
    expect(read("a", 0)).toEqual([40, 2000])
    expect(read("a\n# ghostdb: replicas=4", 2000)).toEqual([40, 4000])
    expect(read("a\n# ghostdb: replicas=40", 4000)).toEqual([40, undefined])
    expect(read("a", 9000)).toEqual([40, 11_000])
    expect(read("a", 11_000)).toEqual([undefined, undefined])
  })
})

const keys = Array.from({ length: 60 }, (_, id) => `user:${id}`)

const scene = Effect.gen(function* () {
  const servers = yield* NodeServer.cluster({ host, nodes: 3 })
  const nodes = servers.map(({ address }) => address)
  const folder = yield* Effect.acquireRelease(
    Effect.sync(() => mkdtempSync(join(tmpdir(), "ghostdb-"))),
    (folder) => Effect.sync(() => rmSync(folder, { recursive: true }))
  )
  const file = join(folder, "gdb.conf")
  const text = (line = "# ghostdb: replicas=40") => [line, ...nodes, ""].join("\n")
  const write = (line?: string) => {
    writeFileSync(`${file}.new`, text(line))
    renameSync(`${file}.new`, file)
  }
  const placesBy = (replicas: number) =>
    Effect.gen(function* () {
      yield* GhostDB.flush
      for (const key of keys) yield* GhostDB.put(key, 1)
      const ring = Ring.make(nodes, { replicas })
      for (const { address, node } of servers) {
        const stored = (yield* node.entries).map(({ key }) => key)
        expect(stored).toEqual(keys.filter((key) => Ring.owner(ring, key) === address))
      }
    })
  return { file, placesBy, text, write }
})

const patient = { attemptTimeout: "1 minute", deadline: "1 minute" } as const

describe("a program", () => {
  it.live("takes replicas from a file, a URL, and the nodes that it has read itself", () =>
    Effect.gen(function* () {
      const { file, placesBy, text, write } = yield* scene
      write()
      const url = `http://${yield* listen((_, response) => response.end(text()))}`
      const { nodes } = yield* Effect.fromResult(NodesFile.parse(file, text()))
      const configured = Client.layerConfig(Config.succeed({ ...patient, nodes }))
      yield* Effect.provide(placesBy(40), GhostDBLive(file, { ...patient, replicas: undefined }))
      yield* Effect.provide(placesBy(40), GhostDBLive(url, patient))
      yield* Effect.provide(placesBy(40), Layer.provide(configured, SocketTransport.layer))
    })
  )

  it.live("warns of a misspelled line, and keeps one point for each node", () =>
    Effect.gen(function* () {
      const { file, placesBy, write } = yield* scene
      const { layer, lines } = recorder()
      write("# ghostdb replicas=40")
      yield* Effect.provide(Effect.provide(placesBy(1), GhostDBLive(file, patient)), layer)
      expect(JSON.stringify(lines).match(/gdb\.conf:1: this comment does not set replicas/g)).toHaveLength(1)
    })
  )

  it.live("keeps to its option, and warns once if the file has another number", () =>
    Effect.gen(function* () {
      const { file, placesBy, write } = yield* scene
      const { layer, lines } = recorder()
      write()
      const run = Effect.provide(placesBy(7), GhostDBLive(file, { ...patient, replicas: 7 }))
      yield* Effect.provide(Effect.andThen(run, run), layer)
      expect(lines.map(({ text }) => text)).toEqual([expect.stringMatching(/replicas: 7.*nodes file has 40/)])
    })
  )

  it.live("follows a file that comes late, gets a malformed line, and loses the line", () =>
    Effect.gen(function* () {
      const { file, placesBy, write } = yield* scene
      const { layer, lines } = yield* makeLogs
      const options = { ...patient, failOpen: true, pollInterval: "200 millis" } as const
      yield* Effect.gen(function* () {
        write()
        yield* logged(lines, /node added/)
        yield* placesBy(40)
        write("# ghostdb: replicas=many")
        yield* logged(lines, /replicas must be.*stay as they are/)
        yield* placesBy(40)
        write("")
        yield* logged(lines, /replicas changed from 40 to 1/)
        yield* placesBy(1)
      }).pipe(Effect.provide(Layer.provideMerge(GhostDBLive(file, options), layer)))
    })
  )
})
