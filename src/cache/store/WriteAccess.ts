/**
 * Sets up a write of a store for its caller. The caller's tenant decides which keys are meant, and through which back
 * end they are written. The caller's transaction decides what each operation does.
 */
import * as Effect from "effect/Effect"
import type { Backend } from "../../core/backend/Backend.ts"
import * as Service from "../../core/backend/Service.ts"
import { shown } from "../../core/model/shown.ts"
import * as Audited from "../audit/Audited.ts"
import * as Namespaces from "../context/Namespaces.ts"
import type { Entries } from "../entry/Entries.ts"
import * as NodeKeeper from "../epochs/NodeKeeper.ts"
import type * as Caller from "../lookup/Caller.ts"
import * as EnclosingLoads from "../tags/EnclosingLoads.ts"
import * as KeyVersions from "../tags/KeyVersions.ts"
import { untrackedWithPuts } from "../transactions/TransactionWarnings.ts"
import { type Parts, withCaller } from "./Access.ts"
import * as Border from "./Border.ts"
import * as BorderChecks from "./BorderChecks.ts"
import type { Operations } from "./Operations.ts"
import type { Keyed } from "./TenantViews.ts"
import * as TransactionRule from "./TransactionRule.ts"

export interface WriteAccess<A, R, K> extends Keyed<A, R, K> {
  readonly backend: Backend
  readonly caller: Caller.Caller
  readonly operations: Operations
}

/**
 * Refuses a caller whose tenant is unknown, and switches on the services of a client that only stores need: tracking
 * the removals that nodes have missed, and invalidating the entries that were computed from a written key.
 */
const begin = <A, R>({ context }: Backend, { format, name }: Entries<A, R>, isTenantUnknown: boolean): void => {
  if (format.hasEnvelope) NodeKeeper.use(context)
  if (isTenantUnknown) throw Namespaces.ambiguousWrite(`the store ${shown(name.text)} is written`)
  KeyVersions.removeOnWrites(context)
  // A client of `GhostDB.audited` keeps the names of the stores that the program writes itself.
  Audited.auditedOf(context)?.written.add(name.text)
}

/** The same access, which also adds each key that the write encodes to `keys`. */
const collecting = <A, R, K>(access: WriteAccess<A, R, K>, keys: Array<string>): WriteAccess<A, R, K> => ({
  ...access,
  encodeKey: (id) => {
    const encoded = access.encodeKey(id)
    keys.push(encoded.key)
    return encoded
  }
})

export const writing = <Self, A, E, R, K, B, F, S>(
  parts: Parts<Self, A, E, R, K>,
  write: (access: WriteAccess<A, R, K>) => Effect.Effect<B, F, S>,
  kind: BorderChecks.WriteKind = "put"
): Effect.Effect<B, F, S | Self> =>
  withCaller(parts, (service, caller) => {
    const { owner } = caller.namespace
    const { entries, encodeKey } = parts.views.of(owner)
    const client = Service.backendOf(service)
    begin(client, entries, parts.views.isAmbiguous(owner))
    // A key can have an entry in a tenant's namespace and one outside any. The write may end both, or be refused.
    const backend = Border.backendOf(parts, client, entries, caller)
    const operations = TransactionRule.operationsFor(caller, parts.operations, parts.options)
    const access = { backend, caller, encodeKey, entries, operations }
    const withChecks = BorderChecks.of(parts, client, access, kind)
    // An enclosing load that depends on the keys it reads is told of this write, which must not invalidate its entry.
    const loads = caller.loads.filter(EnclosingLoads.isOfStore).filter((load) => load.follows(client))
    if (withChecks === undefined && loads.length === 0) return write(access)
    const keys: Array<string> = []
    const reported = Effect.tap(write(collecting(access, keys)), () =>
      Effect.forEach(loads, (load) => (load.isRunning ? load.wrote(keys, BorderChecks.isRemoval(kind)) : Effect.void))
    )
    return withChecks?.(reported, keys) ?? reported
  })

/**
 * {@link writing} for a removal. It warns in an untracked transaction if the program also puts values into the store: a
 * reader may put the old row before the commit, and the removal that is repeated afterwards spares put values.
 */
export const removing: typeof writing = (parts, remove, kind = "remove") =>
  writing(
    parts,
    (access) => {
      const { backend, caller, entries } = access
      const mayLeaveOldRow =
        caller.transaction?._tag === "Untracked" && parts.options.transactional === undefined && entries.origins.hasPut
      if (!mayLeaveOldRow) return remove(access)
      return Effect.andThen(untrackedWithPuts(backend, entries.name.text), remove(access))
    },
    kind
  )
