/** A warning names what keeps a query's keys from repeating, with the remedy for that case. */
// @ts-nocheck: The queries have several shapes.
import { assert, describe, layer } from "@effect/vitest"
import { Context, Effect } from "effect"
import { isInstalled } from "../../support/postgres.ts"
import { bare, isHit, lastStats, withSql } from "../bare.ts"
import { findName, serverLayer } from "../support.ts"
import { admitted, counted, range } from "./admitted.ts"

const Request = Context.Service("test/diagnosis/Request")

const ofRequest = () => bare((id) => Effect.andThen(Request, findName(id)))

const ofTwo = () => bare((id, _other) => findName(id))

/** The time is sent in disguise, since a slow load could otherwise be refused for it, with a second warning. */
const before = () => bare((time) => withSql((sql) => sql`select name from users where team < ${btoa(String(time))}`))

/** Each case has a query, its call, and the end of its warning. */
const cases = {
  "an object as an argument": [
    ofTwo,
    (query, at) => query(at, () => {}),
    "its argument 2 is another object in each call; give the function only the data that it needs"
  ],
  "an object as a service": [
    ofRequest,
    (query, at) => Effect.provideService(query(at), Request, new AbortController()),
    'the service "test/diagnosis/Request" is another object in each call; give the function only the data that it needs'
  ],
  "a request's id as an argument": [
    ofTwo,
    (query, at) => query(at % 7, `request ${at}`),
    "its argument 2 differs from call to call, although the statements and the result stay the same; leave that argument out"
  ],
  "a request's id as a service": [
    ofRequest,
    (query, at) => Effect.provideService(query(at % 7), Request, { id: at }),
    'the service "test/diagnosis/Request" differs from call to call, although the statements and the result stay the same; read that outside the query'
  ],
  "the present as a date": [
    before,
    (query, _, now) => query(new Date(now)),
    "its argument 1 has the present time; round that, or compare times after the read"
  ],
  "the present as a text": [
    before,
    (query, _, now) => query(new Date(now).toISOString()),
    "its argument 1 has the present time; round that, or compare times after the read"
  ]
}

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a query with ever new keys", (it) => {
    const test = (title, body) => it.effect(title, admitted(body))

    for (const [way, [make, call, warning]] of Object.entries(cases)) {
      test(`is soon skipped for ${way}, which one warning names`, function* ({ logged, now, pass }) {
        const query = make()
        const step = (at) => Effect.flatMap(pass(1), () => call(query, at, now()))
        assert.strictEqual((yield* counted(100, step)).skipped, 0)
        yield* counted(100, (at) => step(100 + at))
        assert.isAbove((yield* lastStats).notStored.unrepeated, 90)
        assert.lengthOf(logged("PgCache"), 1)
        assert.include(logged("PgCache")[0], JSON.stringify(`its keys never repeat, since ${warning}`).slice(1, -1))
      })
    }

    test("names a request's id beside many ids", function* ({ logged }) {
      const query = ofTwo()
      assert.isAbove((yield* counted(400, (at) => query(at % 250, `request ${at}`))).skipped, 90)
      assert.lengthOf(logged("its argument 2 differs"), 1)
    })

    test("takes no walk for one, whose only argument makes no difference", function* ({ logged }) {
      const query = bare((_user) => findName(1))
      yield* counted(200, query)
      assert.deepStrictEqual([(yield* counted(200, query)).hits, logged("PgCache")], [200, []])
    })

    test("stores a key that does come again", function* () {
      const query = ofTwo()
      yield* counted(150, (at) => query(1, `request ${at}`))
      yield* query(1, "request 149")
      assert.isTrue(yield* isHit(query(1, "request 149")))
    })

    test("names an argument that it needs only after results have ended unread", function* ({ logged, pass }) {
      const query = bare((_team, id) => findName(id))
      yield* counted(200, (id) => query("a", id))
      assert.isEmpty(logged("PgCache"))
      yield* pass(61_000)
      yield* counted(1200, (at) => query("a", 200 + at))
      assert.lengthOf(logged("since its argument 2 differs from call to call; give the function only"), 1)
    })

    test("takes no walk for one, whose function picks from the same rows", function* ({ logged }) {
      const all = withSql((sql) => sql`select id from users`)
      const query = bare((id, _team) => Effect.map(all, (rows) => rows.some((row) => row.id === id % 50)))
      const walk = counted(300, (id) => query(id, "a"))
      assert.strictEqual((yield* Effect.andThen(walk, walk)).hits, 300)
      assert.isEmpty(logged("PgCache"))
    })

    test("has no warning if each request reads its key twice", function* ({ logged }) {
      const query = ofTwo()
      const { hits } = yield* counted(150, (at) => Effect.replicateEffect(query(1, `request ${at}`), 2))
      assert.deepStrictEqual([hits, logged("PgCache")], [150, []])
    })

    const ways = {
      "Effect.forEach": (ids, query) => Effect.forEach(ids, query),
      "a concurrent Effect.forEach": (ids, query) => Effect.forEach(ids, query, { concurrency: 4 }),
      map: (ids, query) => Effect.all(ids.map(query))
    }

    for (const [way, each] of Object.entries(ways)) {
      test(`names the index that ${way} passes to an Effect.fn`, function* ({ logged }) {
        for (const [before, size] of [6, 150].entries()) {
          const query = bare(
            Effect.fn(function* (id) {
              return yield* findName(id)
            })
          )
          const rotated = (by) => range(size).map((at) => (at + by) % size)
          yield* counted(size > 6 ? 2 : 3, (round) => each(rotated(round), query))
          assert.lengthOf(logged("its argument 2 seems to be the index"), before + 1)
        }
        assert.lengthOf(logged("PgCache"), 2)
      })
    }

    test("takes no optional argument for an index, if the function uses it", function* ({ logged }) {
      const inSql = (team, page = 0) => withSql((sql) => sql`select id from users where team = ${team} offset ${page}`)
      const inCode = (team, page = 0) => Effect.map(inSql(team), (rows) => rows.slice(page))
      for (const query of [bare(inSql), bare(inCode)]) yield* counted(40, (at) => query(at % 2 ? "a" : "b", at >> 1))
      assert.isEmpty(logged("PgCache"))
    })
  })
})
