/** The scenarios, with the contenders that each compares. */
import type { ContenderName } from "./contenders.ts"
import type { Load } from "./load.ts"

/** One comparison: the contenders take turns, round by round. */
export interface Scenario {
  /** Used by `--only`. */
  readonly name: string
  readonly title: string
  readonly contenders: ReadonlyArray<ContenderName>
  readonly command: Load["command"]
  readonly bytes: number
  readonly inFlight: number
  /** Keys per operation. Default 1. */
  readonly batch?: number
  /** How often all contenders are restarted: two processes of the same program differ by a few percent. Default 1. */
  readonly generations?: number
}

const clients: ReadonlyArray<ContenderName> = [
  "full",
  "plain",
  "undici",
  "undici-dispatch",
  "on-redis",
  "ioredis",
  "node-redis",
  "memjs"
]

const usual = { contenders: clients, command: "get", bytes: 40, inFlight: 64 } as const

export const scenarios: ReadonlyArray<Scenario> = [
  ...(["get", "put"] as const).flatMap(
    (command): ReadonlyArray<Scenario> => [
      { ...usual, name: command, title: `${command}, 40 B, 64 in flight`, command, generations: 3 },
      { ...usual, name: `${command}-100k`, title: `${command}, 100 KiB, 64 in flight`, command, bytes: 100 * 1024 },
      {
        ...usual,
        name: `${command}-many`,
        title: `${command}Many of 1,000 keys, 40 B; ops are keys`,
        contenders: ["ioredis-pipeline", "get-many"],
        command,
        inFlight: 1,
        batch: 1000
      }
    ]
  ),
  ...[1, 256].map(
    (inFlight): Scenario => ({
      ...usual,
      name: `get-${inFlight}-in-flight`,
      title: `get, 40 B, ${inFlight} in flight`,
      inFlight
    })
  ),
  {
    ...usual,
    name: "transports",
    title: "get, 40 B, 64 in flight: other ways to send",
    contenders: ["full", "full-fetch", "full-httpclient", "http-request"]
  }
]
