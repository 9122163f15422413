/** Ways in which programs get few hits. Each makes one round of reads in the store of the given name. */
import { Effect, Schema } from "effect"
import { GhostDB, Transactions } from "effect-ghostdb"

export type Cause = (name: string, round: number) => Effect.Effect<unknown, unknown, GhostDB>

const hour = { ttl: "1 hour" } as const
const one = Effect.succeed(1)
const storeOf = (name: string) => GhostDB.store(name, Schema.Number, hour)

/** Lets a TTL of a millisecond pass. */
const pause = Effect.sleep(3)

export const causes = {
  uniqueKeys: (name) => storeOf(name).getOrElse(crypto.randomUUID(), one),
  shortTtl: (name, round) =>
    Effect.andThen(storeOf(name).getOrElse("short", Effect.succeed(round), { ttl: "1ms" }), pause),
  expiredTag: (name) =>
    Effect.andThen(storeOf(name).getOrElse("tagged", one, { tags: [name] }), GhostDB.expireTags([name])),
  deletedKey: (name) => Effect.andThen(storeOf(name).getOrElse("deleted", one), storeOf(name).delete("deleted")),
  clearedStore: (name) => {
    const store = GhostDB.store(name, Schema.Number, { ...hour, clearable: true })
    return Effect.andThen(store.getOrElse("cleared", one), store.clear)
  },
  unfitValue: (name) => GhostDB.store(name, Schema.Int, hour).getOrElse("unfit", Effect.succeed(0.5)),
  failingLoad: (name) => Effect.ignore(storeOf(name).getOrElse("failing", Effect.fail("no database"))),
  unfitKey: (name) => {
    const row = { id: 7, email: "ann@example.com" }
    return GhostDB.store(name, Schema.Number, { ...hour, key: Schema.Struct({ id: Schema.Number }) }).getOrElse(
      row,
      one
    )
  },
  transaction: (name) => Transactions.around(storeOf(name).getOrElse("inside", one)),
  missingRow: (name) => storeOf(name).getOrElseMany(["missing"], () => Effect.succeed([])),
  writeDuringLoad: (name) => storeOf(name).getOrElse("raced", Effect.as(storeOf(name).delete("raced"), 1)),
  largeValue: (name) =>
    GhostDB.store(name, Schema.String, hour).getOrElse("large", Effect.succeed("x".repeat(2 ** 17))),
  zeroTtl: (name) => GhostDB.store(name, Schema.Number, { ttl: () => 0 }).getOrElse("zero", one),
  newVersions: (name, version) => GhostDB.store(name, Schema.Number, { ...hour, version }).getOrElse("versions", one),
  none: (name) => storeOf(name).getOrElse("popular", one)
} satisfies Record<string, Cause>

/** Six stores that miss for six reasons. Their names tell nothing. */
export const sixStores: Readonly<Record<string, Cause>> = {
  amber: causes.failingLoad,
  birch: causes.expiredTag,
  cedar: causes.transaction,
  delta: causes.uniqueKeys,
  ember: causes.unfitValue,
  fjord: causes.shortTtl
}

/** Runs the rounds of each store. */
export const traffic = (stores: Readonly<Record<string, Cause>>, rounds: number) =>
  Effect.forEach(
    Object.entries(stores),
    ([name, cause]) =>
      Effect.forEach(
        Array.from({ length: rounds }, (_, round) => round),
        (round) => cause(name, round)
      ),
    { discard: true }
  )
