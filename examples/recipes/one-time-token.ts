/**
 * A token that works only once, such as the `state` of an OAuth login. It is accepted only by the caller whose own
 * `delete` has removed its entry. Use only `put`, `get` and `delete` on this store.
 *
 * - A valid token can be refused, if it was evicted, its node is down, or the `delete` was sent again and its first
 *   answer is lost. Let the user ask for a new one.
 * - A used token can come back after certain faults, such as a failover of Redis. If using it twice would do harm,
 *   as for a payment or a password reset, keep the token in your database.
 */
import { randomUUID } from "node:crypto"
import { Effect, ManagedRuntime, Option, Redacted, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"

const run = ManagedRuntime.make(GhostDBTest).runPromise

const tokens = GhostDB.store("token", Schema.String, {
  key: Schema.Redacted(Schema.String), // Servers and logs see only a hash of the token.
  ttl: "10 minutes",
  onOutage: "fail", // An outage must not look like a wrong token.
  transactional: false // The token lives only in the cache, and not in the database.
})

const issue = (user: string) =>
  Effect.suspend(() => {
    const token = Redacted.make<string>(randomUUID())
    return Effect.as(tokens.put(token, user), token)
  })

const redeem = (token: Redacted.Redacted<string>) =>
  Effect.gen(function* () {
    const user = yield* tokens.get(token)
    if (Option.isNone(user)) return user
    return (yield* tokens.delete(token)) === "REMOVED" ? user : Option.none<string>()
  })

const token = await run(issue("ann"))
const answers = await run(Effect.all([redeem(token), redeem(token)], { concurrency: 2 }))
console.log(answers.flatMap(Option.toArray)) // [ 'ann' ]
