import { assert, describe } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { GhostDB, GhostDBLive } from "effect-ghostdb"
import { cliFor, cluster, expectEnd, fileOf, live } from "../scene.ts"
import { runHere } from "../support.ts"

const fifty = Array.from({ length: 50 }, (_, i) => `10.0.0.${i + 1}`)

describe("ring", () => {
  live("shows how uneven the shares are, where a dead node's share goes, and the effect of more replicas", () =>
    Effect.gen(function* () {
      const { ghostdb, json } = cliFor(fileOf(fifty.join("\n")))
      const { stdout } = yield* ghostdb(["ring"])
      assert.match(stdout, /^10\.0\.0\.1 +[\d.]+% {2}[\d.]+% on 10\.0\.0\.\d+ /m)
      assert.match(stdout, /^The largest share is \d+\.\d\dx the mean\. With other --replicas:$/m)
      assert.match(stdout, /^ +100 +[\d.]+% +[\d.]+% +[\d.]+x$/m)
      assert.include(stdout, "All clients of a cluster must use the same number")
      const { document } = yield* json(["ring", "--replicas", "100"])
      const { evenness, maxOverMean } = document as {
        readonly maxOverMean: number
        readonly evenness: ReadonlyArray<{ readonly replicas: number; readonly imbalance: number }>
      }
      assert.strictEqual(maxOverMean, evenness.find(({ replicas }) => replicas === 100)?.imbalance)
    })
  )

  live("points at a starved node, and the number of replicas that it advises evens the shares out", () =>
    Effect.gen(function* () {
      const { ghostdb, json } = cliFor(fileOf("10.0.0.1\n10.0.0.2\n10.0.0.3"))
      const advice = /^(\S+) is starved: it gets 3\.7% of the keys, and an even share is 33\.3%\. Set replicas: 500 /m
      const [, node] = advice.exec((yield* ghostdb(["ring"])).stdout) ?? assert.fail("no advice")
      assert.deepInclude((yield* json(["ring"])).document, { starved: [node] })
      assert.include((yield* ghostdb(["ring", "--add", "10.0.0.4"])).stdout, "is starved")
      assert.notInclude((yield* ghostdb(["ring", "--replicas", "500"])).stdout, "starved")
      assert.deepInclude((yield* json(["ring", "--replicas", "500"])).document, { starved: [] })
    })
  )

  live("with --namespace, names the node that holds the tenant's entry", () =>
    Effect.gen(function* () {
      const { addresses, servers } = yield* cluster()
      const file = fileOf(["# ghostdb: replicas=500", ...addresses].join("\n"))
      const { ghostdb, json } = cliFor(file)
      const tenants = Array.from({ length: 12 }, (_, i) => `acme:${i}`)
      const users = GhostDB.store("user", Schema.String, { ttl: "1 hour" })
      const write = (tenant: string, i: number) => GhostDB.withNamespace(users.put("7", `(${i})`), tenant)
      yield* Effect.provide(
        Effect.forEach(tenants, write),
        GhostDBLive(file, { attemptTimeout: "1 minute", deadline: "1 minute" })
      )
      const held = yield* Effect.forEach(servers, ({ node }) => node.entries)
      for (const [i, tenant] of tenants.entries()) {
        const owner = addresses[held.findIndex((entries) => entries.some(({ value }) => value.includes(`(${i})`)))]
        const live = i % 2 === 0 ? [] : ["--live", "--timeout", "1m"]
        const { document } = yield* json(["ring", "user:7", "--namespace", tenant, ...live])
        assert.deepInclude(document, { key: "user:7", owner })
      }
      expectEnd(2, "", "ghostdb: --namespace is empty\n")(yield* ghostdb(["ring", "user:7", "--namespace", ""]))
      assert.include((yield* ghostdb(["ring", "--namespace", "acme"])).stderr, "--namespace has no effect without KEY")
    })
  )

  live("a thousand nodes with many replicas take time in proportion", () =>
    Effect.gen(function* () {
      // If the time grew with the square of the nodes, this would take several minutes.
      const many = Array.from({ length: 1000 }, (_, i) => `10.1.${i >> 8}.${i & 255}`)
      const { ghostdb } = cliFor(fileOf(many.join("\n")))
      const { code, stdout } = yield* ghostdb(["ring", "--replicas", "160"])
      assert.strictEqual(code, 0)
      assert.lengthOf(stdout.match(/^10\.1\.\d+\.\d+ .* on 10\.1\./gm) ?? [], 1000)
    })
  )

  live("says on standard error which addresses are one server", () =>
    Effect.gen(function* () {
      const { ghostdb } = cliFor(fileOf("10.0.0.1\n10.0.0.1:7991\n10.0.0.2"))
      const { stderr, stdout } = yield* ghostdb(["ring"])
      assert.match(stderr, /^ghostdb: 10\.0\.0\.1 and 10\.0\.0\.1:7991 are one server, but 2 nodes of the ring/)
      assert.match(stdout, /^10\.0\.0\.1:7991 /m)
    })
  )

  live("--add and --remove show the shares before and after, and what moves where", () =>
    Effect.gen(function* () {
      const { ghostdb, json } = cliFor(fileOf(fifty.slice(0, 4).join("\n")))
      const { stdout } = yield* ghostdb(["ring", "--add", "10.0.0.9", "--remove", "10.0.0.2"])
      assert.match(stdout, /^10\.0\.0\.9 +- +[\d.]+%$/m)
      assert.match(stdout, /^10\.0\.0\.2 +[\d.]+% +-$/m)
      assert.match(stdout, /^[\d.]+% of the keys move, /m)
      assert.match(stdout, /^10\.0\.0\.2 +10\.0\.0\.\d +[\d.]+%$/m)
      const { document } = yield* json(["ring", "--add", "10.0.0.9,10.0.0.10", "--add", "10.0.0.11"])
      const { moves } = document as { readonly moves: ReadonlyArray<{ readonly to: string }> }
      assert.isTrue(moves.every(({ to }) => ["10.0.0.9", "10.0.0.10", "10.0.0.11"].includes(to)))
      expectEnd(
        2,
        "",
        "ghostdb: --remove 10.1.1.1: it is not among the nodes\n"
      )(yield* ghostdb(["ring", "--remove", "10.1.1.1"]))
      expectEnd(
        2,
        "",
        "ghostdb: --add 10.0.0.1: it is among the nodes already\n"
      )(yield* ghostdb(["ring", "--add", "10.0.0.1"]))
    })
  )

  live("recognises a raft cluster, and draws in ASCII if the locale has nothing else", () =>
    Effect.gen(function* () {
      const { file, ghostdb } = yield* cluster({ nodes: 2, dialect: "raft" })
      const { stderr } = yield* ghostdb(["ring", "--live"])
      assert.match(stderr, /^ghostdb: these are raft members: every node holds every key/)
      const { stdout } = yield* runHere(["ring"], { nodes: file, env: { LC_ALL: "C" } })
      assert.match(stdout, /^[ -~\n]+$/)
      assert.include(stdout, "####")
    })
  )

  live("for a raft cluster, says that every node holds the key, and which one leads, with and without --live", () =>
    Effect.gen(function* () {
      const { addresses, ghostdb, json, servers } = yield* cluster({ dialect: "raft", electionTime: "200 millis" })
      const [first, ...others] = addresses
      for (const args of [
        ["ring", "AMZN"],
        ["ring", "AMZN", "--live"],
        ["ring", "AMZN", "--remove", first!]
      ]) {
        expectEnd(
          0,
          `"AMZN" is on every node, since these are raft members; ${first} leads\n`,
          ""
        )(yield* ghostdb(args))
      }
      assert.deepStrictEqual(yield* json(["ring", "AMZN"]), {
        code: 0,
        document: { key: "AMZN", nodes: addresses, leader: first }
      })
      yield* servers[0]!.stop
      const found = yield* Effect.repeat(Effect.delay(json(["ring", "AMZN"]), "50 millis"), {
        until: ({ document }) => JSON.stringify(document).includes(`"leader":"127`)
      })
      const { leader, nodes } = found.document as { readonly leader: string; readonly nodes: ReadonlyArray<string> }
      assert.deepStrictEqual(nodes, others)
      assert.include(others, leader)
      yield* servers[1]!.stop
      // One of three is not a majority, so there is no leader.
      const { stdout } = yield* Effect.repeat(Effect.delay(ghostdb(["ring", "AMZN"]), "50 millis"), {
        until: ({ stdout }) => stdout.includes("no node leads")
      })
      assert.strictEqual(stdout, `"AMZN" is on every node, since these are raft members; no node leads\n`)
    })
  )

  live("if no node answers, says what it could not determine", () =>
    Effect.gen(function* () {
      const { ghostdb, json, servers } = yield* cluster({ nodes: 2 })
      for (const { stop } of servers) yield* stop
      const { code, stderr, stdout } = yield* ghostdb(["ring", "AMZN"])
      assert.strictEqual(code, 0)
      assert.match(stdout, /^"AMZN" is on 127\S+; if it dies, 127\S+ takes over\n$/)
      assert.strictEqual(stderr, "ghostdb: no node answers: if these are raft members, each of them holds the key\n")
      assert.strictEqual((yield* json(["ring", "AMZN"])).code, 0)
    })
  )
})
