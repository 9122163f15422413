/** Embedded nodes, files that name them, and the command that runs in this process. */
import { mkdtempSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { assert, it } from "@effect/vitest"
import { Effect, type Scope } from "effect"
import { NodeServer } from "effect-ghostdb"
import * as ReservedKeys from "../../src/core/backend/ReservedKeys.ts"
import * as Ring from "../../src/core/ring/Ring.ts"
import { host } from "../support/host.ts"
import { type Ended, runHere } from "./support.ts"

/** The folder of all tests of this process, removed after the last one. */
export const folder = mkdtempSync(join(tmpdir(), "ghostdb-cli-"))

let files = 0
export const fileOf = (content: string | Buffer): string => {
  const file = join(folder, `${files++}.conf`)
  writeFileSync(file, content)
  return file
}

export type Input = string | Buffer

/** The commands that have the option `--timeout`. */
const asking = /^(get|put|add|delete|expire|clear|flush|ping|size|leader|metrics|stores)$/

/** Adds a long `--timeout`, unless there is one, so that a busy machine does not matter. */
const patiently = (args: ReadonlyArray<string>): ReadonlyArray<string> => {
  const at = args.findIndex((arg) => asking.test(arg)) + 1
  return at === 0 || args.includes("--timeout") ? args : [...args.slice(0, at), "--timeout", "1m", ...args.slice(at)]
}

/** Runs commands with a nodes file, and with these variables of the environment. */
export const cliFor = (nodes: string, env: Readonly<Record<string, string>> = {}) => {
  const ghostdb = (args: ReadonlyArray<string>, input: Input = "") => runHere(patiently(args), { input, nodes, env })
  /** Runs a command with `--json`, which must print one line of JSON and nothing else. */
  const json = (args: ReadonlyArray<string>, input: Input = "") =>
    Effect.map(ghostdb(["--json", ...args], input), ({ code, stderr, stdout }) => {
      assert.strictEqual(stderr, "")
      assert.match(stdout, /^[^\n]+\n$/)
      const document: unknown = JSON.parse(stdout)
      return { code, document }
    })
  return { ghostdb, json }
}

/** Starts embedded nodes, three by default, and runs commands on them. */
export const cluster = (options: NodeServer.NodeServerClusterOptions = {}) =>
  Effect.map(NodeServer.cluster({ host, ...options }), (servers) => {
    const addresses = servers.map(({ address }) => address)
    const file = fileOf(addresses.join("\n"))
    return { servers, addresses, file, ...cliFor(file) }
  })

/** A nodes file whose ring is even. With one point each, a node's share could be too small for {@link keyOn}. */
export const evenFileOf = (nodes: ReadonlyArray<string>): string =>
  fileOf([...nodes, "# ghostdb: replicas=40"].join("\n"))

/** A key that `node` owns by the file of {@link evenFileOf}, and whose entry for a query it owns too. */
export const keyOn = (nodes: ReadonlyArray<string>, node: string): string => {
  const ring = Ring.make(nodes, { replicas: 40 })
  const keys = Array.from({ length: 2000 }, (_, at) => `key:${at}`)
  const key = keys.find((key) => [key, ReservedKeys.ofQuery(key)].every((one) => Ring.owner(ring, one) === node))
  assert.isDefined(key)
  return key
}

/** Two tests at a time: enough to keep two cores busy. */
export const both = { concurrency: 2 } as const

export const expectEnd = (code: number | string, stdout: string, stderr: string) => (ended: Ended) =>
  assert.deepStrictEqual(ended, { code, stdout, stderr })

export const live = (name: string, test: () => Effect.Effect<unknown, unknown, Scope.Scope>) => it.live(name, test)

/** The result of `ping --json` without its times. */
export const withoutMillis = (ended: { readonly code: number | string | null; readonly document: unknown }): unknown =>
  JSON.parse(JSON.stringify(ended, (name, value) => (name === "millis" ? undefined : value)))
