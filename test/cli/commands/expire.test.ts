/** `ghostdb expire` and `ghostdb clear`, on every kind of server. */
import { assert, describe, expect } from "@effect/vitest"
import { Deferred, Effect, Fiber, Layer, Option, Schema } from "effect"
import { Gateway, GhostDB, type NodeServer } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Redis from "effect-ghostdb/Redis"
import { isInstalled } from "../../redis/programs.ts"
import { shared } from "../../redis/shared.ts"
import { clientOf } from "../../support/clients.ts"
import { cliFor, cluster, expectEnd, live } from "../scene.ts"

const patient = { attemptTimeout: "1 minute", deadline: "1 minute" } as const

const onNodes = (options: NodeServer.NodeServerClusterOptions) =>
  Effect.map(cluster(options), (scene) => ({ ...scene, client: clientOf(scene.servers, patient) }))

const onRedis = Effect.fnUntraced(function* (kind: "server" | "cluster" | "gateway") {
  const url = `redis://127.0.0.1:${(yield* shared(kind === "cluster" ? kind : "server"))[0]}`
  const prefix = `${crypto.randomUUID()}:`
  const client = Redis.layer({ ...patient, url, cluster: kind === "cluster", prefix })
  if (kind !== "gateway") return { ...cliFor(url, { GHOSTDB_PREFIX: prefix }), client }
  const { address } = yield* Effect.provide(Gateway.make(), yield* Layer.build(client))
  return { ...cliFor(address), client }
})

const kinds = [
  ...(["v1", "v2", "raft"] as const).map((dialect) => [`${dialect} nodes`, onNodes({ dialect })] as const),
  ...(["server", "cluster", "gateway"] as const).map(
    (kind) => [`a Redis ${kind}`, onRedis(kind), !isInstalled] as const
  )
]

// A TTL this short needs no longer life than any tag version has.
const options = { ttl: "1 minute", readTimeout: "1 minute" } as const
const pages = GhostDB.store("page:html", Schema.Number, {
  ...options,
  clearable: true,
  namespace: "optional",
  tags: (_, key) => [key]
})
const rates = GhostDB.store("rate", Schema.Number, { ...options, clearable: true, namespace: "common", tags: ["a"] })
const quotes = GhostDB.store("quote", Schema.Number, options)

type Scene = Pick<ReturnType<typeof cliFor>, "ghostdb"> & { readonly client: Layer.Layer<GhostDB, unknown> }

/** Runs a program as a process of its own would, whose end waits for its background writes. */
const within =
  ({ client }: Scene) =>
  <A, E>(program: Effect.Effect<A, E, GhostDB>, namespace?: string) =>
    Effect.provide(namespace === undefined ? program : GhostDB.withNamespace(namespace)(program), client)

const results =
  ({ ghostdb }: Scene) =>
  (line: string) =>
    Effect.map(ghostdb(line.split(" ")), ({ code, stdout }) => `${code} ${stdout.trim()}`)

for (const [name, start, isSkipped] of kinds) {
  describe.skipIf(isSkipped)(`on ${name}`, () => {
    live("expire ends the entries with its tags, and succeeds only if there were any", () =>
      Effect.gen(function* () {
        const scene = yield* start
        const [run, says] = [within(scene), results(scene)]
        const read = (value: number) =>
          run(Effect.forEach(["a", "b", "c"], (key) => pages.getOrElse(key, Effect.succeed(value))))
        yield* read(1)
        expect(yield* says("expire a b")).toBe('0 EXPIRED "a"\nEXPIRED "b"')
        // The command's own versions must not pass for those of entries.
        for (const _ of [1, 2]) expect(yield* says("expire a typo")).toBe('1 NOT_FOUND "a"\nNOT_FOUND "typo"')
        expect(yield* read(2)).toEqual([2, 2, 1])
        expect(yield* read(3)).toEqual([2, 2, 1])
        expect(yield* says("expire a")).toBe("0 EXPIRED")
        expect(yield* read(4)).toEqual([4, 2, 1])
      })
    )

    live("expire of a declared table's tag ends the entries that have read some of its rows", () =>
      Effect.gen(function* () {
        const scene = yield* start
        const plans = Outbox.table("plans", { id: "integer" })
        const tagsOf = (key: string) =>
          (key === "all" ? plans.all : plans.where({ id: 1 })).tagsFor(new Set(["id integer"]))
        const store = GhostDB.store("plan", Schema.Number, { ...options, tags: (_, key) => tagsOf(key) })
        const read = (key: string, value: number) => within(scene)(store.getOrElse(key, Effect.succeed(value)))
        yield* read("where", 1)
        expect(yield* results(scene)("expire outbox-table:plans")).toBe("0 EXPIRED")
        expect([yield* read("where", 2), yield* read("all", 2)]).toEqual([2, 2])
        expect(yield* results(scene)("expire outbox-table:plans/id=1")).toBe("0 EXPIRED")
        expect([yield* read("where", 3), yield* read("all", 3)]).toEqual([3, 2])
      })
    )

    live("expire ends the value of a running load, whose tag is not known yet", () =>
      Effect.gen(function* () {
        const scene = yield* start
        const store = GhostDB.store("late", Schema.String, { ...options, tags: (value) => [value] })
        const [began, mayEnd] = [yield* Deferred.make<void>(), yield* Deferred.make<string>()]
        const load = Effect.andThen(Deferred.succeed(began, undefined), Deferred.await(mayEnd))
        const loading = yield* Effect.forkChild(within(scene)(store.getOrElse("k", load)))
        yield* Deferred.await(began)
        expect(yield* results(scene)("expire old")).toBe("1 NOT_FOUND")
        yield* Deferred.succeed(mayEnd, "old")
        yield* Fiber.join(loading)
        expect(yield* within(scene)(store.getOrElse("k", Effect.succeed("new")))).toBe("new")
      })
    )

    live("clear ends a clearable store by its name or prefix, and never claims to have cleared another", () =>
      Effect.gen(function* () {
        const scene = yield* start
        const [run, says] = [within(scene), results(scene)]
        const older = GhostDB.forSchema(Schema.Number, { ...options, expiry: "exact", prefix: "a:b:", clearable: true })
        const read = (value: number) =>
          run(Effect.forEach([pages, older, quotes], (store) => store.getOrElse("k", Effect.succeed(value))))
        yield* read(1)
        for (const _ of [1, 2]) {
          const { code, stderr, stdout } = yield* scene.ghostdb(["clear", "quote"])
          expect([code, stdout, stderr]).toEqual([1, "NOT_FOUND\n", expect.stringContaining("clearable: true")])
        }
        expect(yield* says("get quote:k --explain")).toMatch(/^state +fresh$/m)
        expect(yield* says("clear page:html")).toBe("0 CLEARED")
        expect(yield* says("get page%3Ahtml:k --explain")).toMatch(/^state +ended/m)
        expect(yield* read(2)).toEqual([2, 1, 1])
        for (const [value, name] of [[3, "a:b"] as const, [4, "a:b:"] as const]) {
          expect(yield* says(`clear ${name}`)).toBe("0 CLEARED")
          expect(yield* read(value)).toEqual([2, value, 1])
        }
      })
    )

    live("with --namespace, they end what a program's call in that namespace ends", () =>
      Effect.gen(function* () {
        const scene = yield* start
        const [run, says] = [within(scene), results(scene)]
        const read = (value: number) =>
          Effect.all([
            ...["ac:me", "globex", undefined].map((name) => run(pages.getOrElse("a", Effect.succeed(value)), name)),
            run(rates.getOrElse("a", Effect.succeed(value)), "globex")
          ])
        yield* read(1)
        expect(yield* scene.ghostdb(["expire", "a", "--namespace", "typo"])).toMatchObject({
          code: 0,
          stderr: expect.stringMatching(/no valid entry had the tag "a" in the namespace "typo".* "common" store/)
        })
        expect(yield* says("expire a --namespace ac:me")).toBe("0 EXPIRED")
        expect(yield* read(2)).toEqual([2, 1, 2, 2])
        expect(yield* says("clear page:html --namespace ac:me")).toBe("0 CLEARED")
        expect(yield* says("clear page:html --namespace acme")).toBe("1 NOT_FOUND")
        expect((yield* scene.ghostdb(["clear", "rate", "--namespace", "globex"])).stderr).toContain('"common"')
        expect(yield* read(3)).toEqual([3, 1, 3, 3])
        expect(yield* says("clear page:html")).toBe("0 CLEARED")
        expect(yield* read(4)).toEqual([4, 4, 4, 3])
        expect(yield* says("expire a")).toBe("0 EXPIRED")
        expect(yield* read(5)).toEqual([5, 5, 5, 5])
      })
    )
  })
}

live("a published server, which renews no version, cannot confirm a second expiry", () =>
  Effect.gen(function* () {
    const scene = yield* onNodes({ emulateQuirks: true })
    for (const expected of ["0 EXPIRED", "1 UNCONFIRMED"]) {
      yield* within(scene)(pages.put("a", 1))
      expect(yield* results(scene)("expire a")).toBe(expected)
      expect(yield* within(scene)(pages.get("a"))).toEqual(Option.none())
    }
  })
)

live("an expiry that went to a fallback node is not confirmed, and one that no node took fails", () =>
  Effect.gen(function* () {
    const { addresses, ghostdb, servers } = yield* onNodes({ nodes: 2 })
    yield* servers[0]!.stop
    const tags = Array.from({ length: 20 }, (_, at) => `tag ${at * 7919}`)
    const { code, stderr, stdout } = yield* ghostdb(["expire", ...tags, "--replicas", "100"])
    assert.deepStrictEqual([code, stdout.includes("EXPIRED")], [1, false])
    assert.include(stderr, `${addresses[0]} does not answer`)
    yield* servers[1]!.stop
    expect(yield* ghostdb(["expire", "a"])).toMatchObject({ code: 3, stdout: "" })
  })
)

live("no invalidation is confirmed if programs have another ring", () =>
  Effect.gen(function* () {
    const { ghostdb, servers } = yield* onNodes({ nodes: 2 })
    // Nodes remember the first ring. The write leaves versions where the command looks for them.
    yield* Effect.provide(GhostDB.ping, clientOf(servers, { ...patient, replicas: 500 }))
    yield* Effect.provide(pages.put("a", 1), clientOf(servers, patient))
    for (const line of [
      ["expire", "a"],
      ["clear", "page:html"]
    ]) {
      expect(yield* ghostdb(line)).toMatchObject({ code: 1, stdout: "UNCONFIRMED\n" })
    }
  })
)

live("tags, names and namespaces stay text, and empty ones are refused", () =>
  Effect.gen(function* () {
    const scene = yield* onNodes({ nodes: 1 })
    const odd = 'a\n\u001b[2J\u009b"b'
    yield* within(scene)(pages.put(odd, 1))
    yield* Effect.map(
      scene.ghostdb(["expire", odd, `${odd}!`]),
      expectEnd(
        1,
        'EXPIRED "a\\n\\u001b[2J\\u009b\\"b"\nNOT_FOUND "a\\n\\u001b[2J\\u009b\\"b!"\n',
        'ghostdb: no valid entry had the tag "a\\n\\u001b[2J\\u009b\\"b!"\n'
      )
    )
    assert.notMatch((yield* scene.ghostdb(["clear", odd, "--namespace", odd])).stderr.trim(), /\p{Cc}/u)
    expect(yield* scene.json(["expire", "x"])).toEqual({
      code: 1,
      document: { tags: [{ tag: "x", result: "NOT_FOUND", note: 'no valid entry had the tag "x"' }] }
    })
    for (const line of [["expire"], ["expire", "a", ""], ["clear", ""], ["clear", "a", "--namespace", ""]]) {
      expect(yield* scene.ghostdb(line)).toMatchObject({ code: 2, stdout: "" })
    }
  })
)
