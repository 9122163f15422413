/** What the commands make of `GHOSTDB_TOKEN`. */
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { listen } from "../../client/discovery/listen.ts"
import * as RawServer from "../../support/RawServer.ts"
import { standalone } from "../../support/standalone.ts"
import { fileOf, live } from "../scene.ts"
import { runHere } from "../support.ts"

const env = { GHOSTDB_TOKEN: "s3cret" }

/** The different `Authorization` headers that a node gets from a ping. */
const sent = (token: string, args: ReadonlyArray<string> = [], headers = "") =>
  Effect.gen(function* () {
    const gate = yield* RawServer.listen((_, socket) => {
      socket.write("HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n")
    })
    const options = { nodes: gate.address, headers, env: { GHOSTDB_TOKEN: token } }
    const { stderr, stdout } = yield* runHere(["ping", "--timeout", "1m", "--log-level", "all", ...args], options)
    expect(stdout).toContain("$GHOSTDB_TOKEN")
    expect(stdout + stderr).not.toContain("s3cret")
    return [...new Set(gate.requests.flatMap(({ head }) => head.match(/(?<=^authorization: ).*/gim) ?? []))]
  })

describe("GHOSTDB_TOKEN", () => {
  live("lets the commands use a node with that token, and does not go to the URL of its nodes file", () =>
    Effect.gen(function* () {
      const { address } = yield* standalone({ tokens: ["s3cret"] })
      const fetched: Array<string> = []
      const source = yield* listen(({ rawHeaders }, response) => {
        fetched.push(...rawHeaders)
        response.end(address)
      })
      const lines = ["ping", "put k 1", "get k", "size", "metrics", "top --once", "bench --requests 1 --keys 1"]
      for (const line of [...lines, "delete k", "flush --yes"]) {
        const ended = yield* runHere([...line.split(" "), "--timeout", "1m"], { nodes: `http://${source}/`, env })
        expect(ended.code, `${line}: ${ended.stderr}`).toBe(0)
      }
      expect(fetched.join()).not.toMatch(/authorization|s3cret/i)
    })
  )

  live("gives the first of several tokens, also from a file", () =>
    Effect.gen(function* () {
      for (const token of ["s3cret\n", "\ns3cret\r\nnew", `@${fileOf("s3cret\nnew\n")}`]) {
        expect(yield* sent(token, ["--header", "X-Tenant: a"])).toEqual(["Bearer s3cret"])
      }
    })
  )

  live("yields to an Authorization header in any letter case", () =>
    Effect.gen(function* () {
      expect(yield* sent("s3cret", ["--header", "AUTHORIZATION: Basic a"])).toEqual(["Basic a"])
      expect(yield* sent("s3cret", [], "authorization: Bearer b")).toEqual(["Bearer b"])
    })
  )

  live("counts as unset if it gives no token", () =>
    Effect.gen(function* () {
      for (const token of ["", " \n", "s3cret é", "@/no/such/file"]) expect(yield* sent(token)).toEqual([])
    })
  )

  live("does not go to Redis", () =>
    Effect.gen(function* () {
      let received = ""
      const redis = yield* RawServer.listen(RawServer.silent, {
        onConnection: (socket) =>
          socket.on("data", (bytes) => {
            received += bytes
            socket.write("-NOAUTH Authentication required.\r\n".repeat(`${bytes}`.match(/^\*\d/gm)?.length ?? 0))
          })
      })
      yield* runHere(["get", "k", "--store", `redis://${redis.address}`, "--timeout", "1m"], { env })
      expect(received).not.toBe("")
      expect(received).not.toContain("s3cret")
    })
  )

  it.live.each(["--replicas 500", "--dialect raft", "--emulate-quirks"])(
    "is named if it makes serve refuse %s",
    (line) =>
      Effect.gen(function* () {
        const words = ["serve", "--port", "0", ...line.split(" ")]
        const { code, stderr } = yield* runHere(words, { env })
        expect([code, stderr]).toEqual([2, expect.stringContaining("$GHOSTDB_TOKEN is set")])
        expect((yield* runHere([...words, "--token", "other"])).stderr).not.toContain("GHOSTDB_TOKEN")
      })
  )
})
