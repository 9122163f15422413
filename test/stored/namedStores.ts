/** The kinds of entries of `GhostDB.store`, `memoize` and namespaces. */
import { Effect, Option, Schema } from "effect"
import { GhostDB, type NamespaceRule } from "effect-ghostdb"
import type { Kind, Kinds } from "./kinds.ts"
import { patient } from "./places.ts"

type Step = ReturnType<Kind["read"]>

const ttl = "1 hour"

const Member = Schema.Struct({ name: Schema.String, scores: Schema.Array(Schema.Number) })
const ann = { name: "Ann", scores: [1] }
const unread = Effect.die("the entry was not read")

const members = (name: string) =>
  GhostDB.store(name, Member, { ...patient, absenceTtl: ttl, failure: { schema: Schema.String, ttl } })

const texts = (name: string) => GhostDB.store(name, Schema.String, patient)

const memoized = (result: Effect.Effect<number>) =>
  GhostDB.memoize("memo:%", () => result, {
    args: Schema.Tuple([Schema.String, Schema.Struct({ page: Schema.Number })]),
    schema: Schema.Number,
    ...patient
  })

/** Without their escapes, these names would give some of the stores the same prefix. */
const storeNames = ["named:a", "named%3Aa", "named é😀"]

const ofStores: Kinds = {
  "a value of a named store, with its age": {
    write: () => members("member").getOrElse("1", Effect.succeed(ann)),
    read: () => Effect.map(members("member").lookup("1", unread), ({ age, value }) => [value, Option.isSome(age)]),
    expected: [ann, true]
  },
  "a failure and an absence of a named store": {
    write: () =>
      Effect.all([
        Effect.flip(members("lacking").getOrElse("1", Effect.fail("gone"))),
        members("lacking").getOrElseMany(["2"], () => Effect.succeed([]))
      ]),
    read: () =>
      Effect.all([
        Effect.flip(members("lacking").getOrElse("1", unread)),
        members("lacking").getOrElseMany(["2"], () => unread)
      ]),
    expected: ["gone", new Map()]
  },
  "values of stores whose names are escaped": {
    write: () => Effect.forEach(storeNames, (name) => texts(name).put("1", name)),
    read: () => Effect.forEach(storeNames, (name) => texts(name).getOrElse("1", unread)),
    expected: storeNames
  },
  "values of a named store before and after a change of its schema": {
    write: () => texts("changed").getOrElse("1", Effect.succeed("Ann")),
    end: () => members("changed").getOrElse("1", Effect.succeed(ann)),
    read: () => Effect.all([texts("changed").get("1"), members("changed").get("1")]),
    expected: [Option.some("Ann"), Option.some(ann)]
  },
  "results of a memoized function": {
    write: () => Effect.forEach([1, 2], (page) => memoized(Effect.succeed(page))("é", { page })),
    end: () => memoized(Effect.succeed(20)).refresh("é", { page: 2 }),
    read: () => Effect.forEach([1, 2], (page) => memoized(unread)("é", { page })),
    expected: [1, 20]
  }
}

const tenantNames = ["acme", 7, -1.5, 2n ** 64n, "*", "a:b", "a%003ab", "{a}", "é😀 ", "\u0001\n", "\ud800"]

/** Runs a step for a tenant, or outside any namespace. */
const within = (tenant: string | number | bigint | undefined, step: Step): Step =>
  tenant === undefined ? step : GhostDB.withNamespace(step, tenant)

/** A store whose entries have its name as their tag. */
const tagged = (name: string, namespace: NamespaceRule = "optional") =>
  GhostDB.store(`${name}-${namespace}`, Schema.String, { ...patient, tags: [name], clearable: true, namespace })

/** Whose an entry is, the namespace in which it is used, and the rule of its store. */
const owners = [
  ["acme", "acme", "optional"],
  ["globex", "globex", "optional"],
  ["nobody", undefined, "optional"],
  ["everybody", "globex", "common"]
] as const

/** Each owner has an entry under the same key, and only some of them outlast an invalidation. */
const outlasting = (name: string, end: (name: string) => Step, left: ReadonlyArray<string>): Kind => ({
  write: () =>
    Effect.forEach(owners, ([owner, tenant, rule]) =>
      // A tenant's delete would end a loaded entry outside any namespace.
      tenant === undefined
        ? Effect.as(tagged(name, rule).put("1", owner), owner)
        : within(tenant, tagged(name, rule).getOrElse("1", Effect.succeed(owner)))
    ),
  end: () => end(name),
  read: () => Effect.forEach(owners, ([, tenant, rule]) => within(tenant, tagged(name, rule).get("1"))),
  expected: owners.map(([owner]) => (left.includes(owner) ? Option.some(owner) : Option.none()))
})

const expire = (name: string): Step => GhostDB.expireTags([name])
const clear = (name: string): Step => tagged(name).clear
const remove = (name: string): Step => tagged(name).delete("1")
const byAcme = (end: typeof expire) => (name: string) => within("acme", end(name))

/** Two tenants have a value that is made of an inner one, and one of them invalidates its inner value. */
const inheriting = (name: string, end: typeof expire): Kind => ({
  write: () =>
    Effect.forEach(["acme", "globex"], (tenant) =>
      within(tenant, texts(name).getOrElse("1", tagged(name).getOrElse("1", Effect.succeed(tenant))))
    ),
  end: () => byAcme(end)(name),
  read: () => Effect.forEach(["acme", "globex"], (tenant) => within(tenant, texts(name).get("1"))),
  expected: [Option.none(), Option.some("globex")]
})

const allButAcme = ["globex", "nobody", "everybody"]

const ofNamespaces: Kinds = {
  "values of tenants whose names are escaped": {
    write: () => Effect.forEach(tenantNames, (name, at) => within(name, texts("t").put("1", `${at}`))),
    read: () => Effect.forEach(tenantNames, (name) => within(name, texts("t").getOrElse("1", unread))),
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
