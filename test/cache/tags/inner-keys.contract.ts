/** An outer entry ends with the keys that its load has read, on every server. */
import { expect, it } from "@effect/vitest"
import { Effect, Logger, Option, Request, Schema, type Scope } from "effect"
import { GhostDB, type GhostDBService, Resolver } from "effect-ghostdb"
import { inProcess } from "../../support/clusters.ts"
import * as Requests from "../../support/Requests.ts"
import { nestedBatchesContract } from "./nested-batches.contract.ts"

/** The clients of two processes. */
export type Processes = Effect.Effect<{ reader: GhostDBService; writer: GhostDBService }, unknown, Scope.Scope>

type Program<A = unknown> = Effect.Effect<A, unknown, GhostDB>

const options = { ttl: "1 hour", staleFor: "1 hour" } as const
const names = GhostDB.store("name", Schema.String, options)
const cards = GhostDB.store("card", Schema.String, options)
const pages = GhostDB.store("page", Schema.String, options)

/** Each way to end or replace an inner value. */
const writes: Record<string, (key: string) => Program> = {
  delete: (key) => names.delete(key),
  deleteMany: (key) => names.deleteMany([key, "other"]),
  expire: (key) => names.expire(key),
  invalidating: (key) => names.invalidating(key)(Effect.void),
  put: (key) => names.put(key, "Bea"),
  putMany: (key) => names.putMany([[key, "Bea"]]),
  refresh: (key) => names.refresh(key, Effect.succeed("Bea")),
  "a tenant's delete": (key) => GhostDB.withNamespace("acme")(names.delete(key)),
  "a plain delete": (key) => GhostDB.delete(`name:${key}`)
}

/** Keys with braces have other slots in a Redis Cluster. */
const keys = ["7", "{7}", "{}7"]

/** `except` names a way to write that does not reach the keys' versions. */
export const innerKeysContract = (processes: Processes, except?: string): void => {
  const test = (name: string, body: (reader: GhostDBService, writer: GhostDBService) => Program) =>
    it.live(name, () =>
      Effect.flatMap(processes, ({ reader, writer }) => inProcess(reader)(body(reader, writer))).pipe(
        Effect.provide(Logger.layer([]))
      )
    )

  nestedBatchesContract(test)

  test("each write of an inner key ends the entries above it, even those that were loaded after their own removal", (_, writer) =>
    Effect.gen(function* () {
      for (const [way, write] of Object.entries(writes).filter(([way]) => way !== except)) {
        for (const key of keys.map((key) => `${key} ${way}`)) {
          let [row, loads] = ["Ann", 0]
          const name = names.getOrElse(
            key,
            Effect.sync(() => row)
          )
          const count = Effect.sync(() => loads++)
          const page = GhostDB.withoutNamespace(pages.getOrElse(key, Effect.andThen(count, cards.getOrElse(key, name))))
          const seen = [yield* page, yield* page]
          row = "Bea"
          yield* inProcess(writer)(Effect.andThen(pages.delete(key), cards.delete(key)))
          seen.push(yield* page, yield* page)
          yield* inProcess(writer)(write(key))
          seen.push(yield* page, yield* page)
          expect({ key, loads, seen }).toEqual({ key, loads: 3, seen: ["Ann", "Ann", "Ann", "Ann", "Bea", "Bea"] })
        }
      }
    }))

  test("a write ends an outer entry however that has read the key, and a write of another key does not", (_, writer) =>
    Effect.gen(function* () {
      const ann = Effect.succeed("Ann")
      const resolver = yield* Resolver.cached(
        Requests.fromFunction((_: GetName) => "Ann"),
        { store: names, key: ({ id }: GetName) => id }
      )
      const reads: Record<string, (key: string) => Program> = {
        "a miss of get": (key) => names.get(key),
        "a miss of getMany": (key) => names.getMany([key]),
        "a miss of request": (key) => names.request(key),
        "a missing row": (key) => names.getOrElseMany([key], () => Effect.succeed({})),
        "a failure": (key) => Effect.flip(names.getOrElse(key, Effect.fail("gone"))),
        "a value that is not stored": (key) => names.getOrElse(key, ann, { ttl: 0 }),
        "a get and a put": (key) => Effect.andThen(names.get(key), names.put(key, "Ann")),
        "a delete and a load": (key) => Effect.andThen(names.delete(key), names.getOrElse(key, ann)),
        refresh: (key) => names.refresh(key, ann),
        "a cached resolver": (key) => Effect.request(GetName({ id: key }), resolver)
      }
      for (const [key, read] of Object.entries(reads)) {
        for (const round of [1, 2]) {
          yield* pages.delete(key)
          yield* pages.getOrElse(key, Effect.as(read(key), "page"))
          yield* inProcess(writer)(names.delete("other"))
          const before = Option.isSome(yield* pages.get(key))
          yield* inProcess(writer)(names.delete(key))
          const after = Option.isSome(yield* pages.get(key))
          expect({ key, round, before, after }).toEqual({ key, round, before: true, after: false })
        }
      }
    }))

  test("a write between the inner read and the end of the outer load ends that load's value", (_, writer) =>
    Effect.gen(function* () {
      const name = names.getOrElse("7", Effect.succeed("Ann"))
      yield* pages.getOrElse("7", Effect.tap(name, inProcess(writer)(names.delete("7"))))
      expect(yield* pages.get("7")).toEqual(Option.none())
    }))

  test("keepStale on an inner key makes the outer value stale", (_, writer) =>
    Effect.gen(function* () {
      const page = (row: string) => pages.lookup("7", names.getOrElse("7", Effect.succeed(row)))
      yield* page("Ann")
      yield* inProcess(writer)(names.expire("7", { keepStale: true }))
      expect(yield* page("Bea")).toMatchObject({ outcome: "stale", value: "Ann" })
      yield* GhostDB.awaitIdle
      expect(yield* page("Cy")).toMatchObject({ outcome: "hit", value: "Bea" })
    }))
}

interface GetName extends Request.Request<string> {
  readonly _tag: "GetName"
  readonly id: string
}

const GetName = Request.tagged<GetName>("GetName")
