/** Stands in for the layer of an outbox. */
import { Effect } from "effect"
import * as Outboxes from "../../src/cache/transactions/Outboxes.ts"
import { mayWrite } from "../../src/tables/text/WriteDetection.ts"

/** Lists an outbox until the scope closes. Apart from its `own` members, it has no table, and each write waits for `all`. */
export const addOutbox = (own: Partial<Outboxes.Outbox>) => {
  const all = own.all ?? Effect.succeed(undefined)
  const outbox: Outboxes.Outbox = {
    all,
    fromNow: () => all,
    forWrite: () => ({ wait: all }),
    forStatements: (texts, wait = all) => (texts.some((text) => mayWrite(text, new Set())) ? wait : undefined),
    warn: () => Effect.void,
    clients: [],
    cache: {},
    database: {},
    tables: () => new Map(),
    identity: () => "",
    givingWay: (wait) => wait,
    onWrite: () => {},
    ...own
  }
  return Effect.as(Outboxes.add(outbox), outbox)
}
