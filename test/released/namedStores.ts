/**
 * The kinds of entries of `GhostDB.store`, `memoize` and namespaces. `editions.test.ts` translates this file to
 * Effect 4, so it uses only what both editions have.
 */
import { Effect, Option, Schema } from "effect"
import type { NamespaceRule } from "effect-ghostdb"
import type { Kind, Kinds } from "./entries.ts"
import type { Release } from "./releases.ts"

type Step = ReturnType<Kind["read"]>

const ttl = "1 hour"

/** A busy machine must not look like a silent server. */
export const patient = { ttl, readTimeout: "1 minute" } as const

const Member = Schema.Struct({ name: Schema.String, scores: Schema.Array(Schema.Number) })
const ann = { name: "Ann", scores: [1] }
const unread = Effect.die("the entry was not read")

const members = ({ GhostDB }: Release, name: string) =>
  GhostDB.store(name, Member, { ...patient, absenceTtl: ttl, failure: { schema: Schema.String, ttl } })

const texts = ({ GhostDB }: Release, name: string) => GhostDB.store(name, Schema.String, patient)

const memoized = ({ GhostDB }: Release, result: Effect.Effect<number>) =>
  GhostDB.memoize("memo:%", () => result, {
    args: Schema.Tuple([Schema.String, Schema.Struct({ page: Schema.Number })]),
    schema: Schema.Number,
    ...patient
  })

/** Without their escapes, these names would give some of the stores the same prefix. */
const storeNames = ["named:a", "named%3Aa", "named é😀"]

const ofStores: Kinds = {
  "a value of a named store, with its age": {
    write: (from) => members(from, "member").getOrElse("1", Effect.succeed(ann)),
    read: (from) =>
      Effect.map(members(from, "member").lookup("1", unread), ({ age, value }) => [value, Option.isSome(age)]),
    expected: [ann, true]
  },
  "a failure and an absence of a named store": {
    write: (from) =>
      Effect.all([
        Effect.flip(members(from, "lacking").getOrElse("1", Effect.fail("gone"))),
        members(from, "lacking").getOrElseMany(["2"], () => Effect.succeed([]))
      ]),
    read: (from) =>
      Effect.all([
        Effect.flip(members(from, "lacking").getOrElse("1", unread)),
        members(from, "lacking").getOrElseMany(["2"], () => unread)
      ]),
    expected: ["gone", new Map()]
  },
  "values of stores whose names are escaped": {
    write: (from) => Effect.forEach(storeNames, (name) => texts(from, name).put("1", name)),
    read: (from) => Effect.forEach(storeNames, (name) => texts(from, name).getOrElse("1", unread)),
    expected: storeNames
  },
  "values of a named store before and after a change of its schema": {
    write: (from) => texts(from, "changed").getOrElse("1", Effect.succeed("Ann")),
    end: (from) => members(from, "changed").getOrElse("1", Effect.succeed(ann)),
    read: (from) => Effect.all([texts(from, "changed").get("1"), members(from, "changed").get("1")]),
    expected: [Option.some("Ann"), Option.some(ann)]
  },
  "results of a memoized function": {
    write: (from) => Effect.forEach([1, 2], (page) => memoized(from, Effect.succeed(page))("é", { page })),
    end: (from) => memoized(from, Effect.succeed(20)).refresh("é", { page: 2 }),
    read: (from) => Effect.forEach([1, 2], (page) => memoized(from, unread)("é", { page })),
    expected: [1, 20]
  }
}

const tenantNames = ["acme", 7, -1.5, 2n ** 64n, "*", "a:b", "a%003ab", "{a}", "é😀 ", "\u0001\n", "\ud800"]

/** Runs a step for a tenant, or outside any namespace. */
const within = ({ GhostDB }: Release, tenant: string | number | bigint | undefined, step: Step): Step =>
  tenant === undefined ? step : GhostDB.withNamespace(step, tenant)

/** A store whose entries have its name as their tag. */
const tagged = ({ GhostDB }: Release, name: string, namespace: NamespaceRule = "optional") =>
  GhostDB.store(`${name}-${namespace}`, Schema.String, { ...patient, tags: [name], clearable: true, namespace })

/** Whose an entry is, the namespace in which it is used, and the rule of its store. */
const owners = [
  ["acme", "acme", "optional"],
  ["globex", "globex", "optional"],
  ["nobody", undefined, "optional"],
  ["everybody", "globex", "common"]
] as const

/** Each owner has an entry under the same key, and only some of them outlast an invalidation. */
const outlasting = (name: string, end: (from: Release, name: string) => Step, left: ReadonlyArray<string>): Kind => ({
  write: (from) =>
    Effect.forEach(owners, ([owner, tenant, rule]) =>
      within(from, tenant, tagged(from, name, rule).getOrElse("1", Effect.succeed(owner)))
    ),
  end: (from) => end(from, name),
  read: (from) => Effect.forEach(owners, ([, tenant, rule]) => within(from, tenant, tagged(from, name, rule).get("1"))),
  expected: owners.map(([owner]) => (left.includes(owner) ? Option.some(owner) : Option.none()))
})

const expire = ({ GhostDB }: Release, name: string): Step => GhostDB.expireTags([name])
const clear = (from: Release, name: string): Step => tagged(from, name).clear
const remove = (from: Release, name: string): Step => tagged(from, name).delete("1")
const byAcme = (end: typeof expire) => (from: Release, name: string) => within(from, "acme", end(from, name))

/** Two tenants have a value that is made of an inner one, and one of them invalidates its inner value. */
const inheriting = (name: string, end: typeof expire): Kind => ({
  write: (from) =>
    Effect.forEach(["acme", "globex"], (tenant) =>
      within(from, tenant, texts(from, name).getOrElse("1", tagged(from, name).getOrElse("1", Effect.succeed(tenant))))
    ),
  end: (from) => byAcme(end)(from, name),
  read: (from) => Effect.forEach(["acme", "globex"], (tenant) => within(from, tenant, texts(from, name).get("1"))),
  expected: [Option.none(), Option.some("globex")]
})

const allButAcme = ["globex", "nobody", "everybody"]

const ofNamespaces: Kinds = {
  "values of tenants whose names are escaped": {
    write: (from) => Effect.forEach(tenantNames, (name, at) => within(from, name, texts(from, "t").put("1", `${at}`))),
    read: (from) => Effect.forEach(tenantNames, (name) => within(from, name, texts(from, "t").getOrElse("1", unread))),
    expected: tenantNames.map((_, at) => `${at}`)
  },
  "values after a tenant's delete": outlasting("t-deletes", byAcme(remove), allButAcme),
  "values after a tenant's expireTags": outlasting("t-expires", byAcme(expire), ["globex", "nobody"]),
  "values after a tenant's clear": outlasting("t-clears", byAcme(clear), allButAcme),
  "values after an expireTags outside any namespace": outlasting("all-expire", expire, []),
  "values after a clear outside any namespace": outlasting("all-clear", clear, ["everybody"]),
  "values that have inherited a tenant's tag": inheriting("t-inherits", expire),
  "values made of a tenant's clearable store": inheriting("t-nests", clear)
}

export const ofNamedStores: Kinds = { ...ofStores, ...ofNamespaces }
