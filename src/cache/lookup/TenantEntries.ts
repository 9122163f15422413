/**
 * Checks a tenant's entry that a lookup has found, in a store where a removal without a tenant must end the key's
 * entries for all tenants. If a job without a tenant deletes `user:7`, no server can list each tenant's `user:7`. So:
 *
 * A tenant's *loaded* entry records the **version** of the plain key `user:7`, a small entry that the removal deletes.
 * The tenant's entry is valid only while that version is unchanged, so one that has recorded none is a miss.
 *
 * A value that a tenant has *put* may have no other source, and so must not depend on a version that a server may lose.
 * It has a **marker** instead, a small entry that hits keep alive. A job that finds the marker dies with an error, so
 * that it does not take the tenant's value for deleted.
 */
import * as Effect from "effect/Effect"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as Eager from "../../core/runtime/Eager.ts"
import * as StoreUse from "../context/StoreUse.ts"
import * as TenantMarkers from "../tags/TenantMarkers.ts"
import type { Call } from "./Call.ts"
import { type Judged, unusable } from "./LookupVerdict.ts"

export const check = <A, E, R>(call: Call<A, E, R>, verdict: Judged<A, E, R>): Judged<A, E, R> => {
  if (!Eager.isValue(verdict)) return Effect.flatMap(verdict, (verdict) => Eager.toEffect(check(call, verdict)))
  if (verdict._tag === "Miss" || verdict.found.entry._tag === "Failure") return verdict
  const { backend, caller, entries, settings } = call
  const { found } = verdict
  const { expiresAt, inner: versionsByKey, isLoaded } = verdict.found.entry.success
  // `usage` tells this client's later calls which of the two kinds the store has, and so which requests are worth it.
  const usage = StoreUse.of(backend.context, entries.name.text)
  const hasVersionOfPlainKey = versionsByKey?.[ReservedKeys.outOfNamespace(found.key).text] !== undefined
  if (hasVersionOfPlainKey) {
    usage.hasFollowers = true
    return verdict
  }
  // With `transactional: false`, the user has said that a load cannot bring back every value.
  const canLoadAgain = isLoaded && entries.origins.declared !== false
  // COMPAT(0.13.0, data): What that release has loaded follows no version, and so may have missed a removal.
  if (canLoadAgain) return unusable(found, "version")
  // The value may have no other source, so it is served, and its marker must live as long as it does.
  usage.hasWrittenValues = true
  const now = caller.clock.currentTimeMillisUnsafe()
  // An entry of plain JSON does not record its expiry. The marker is at hand only if the lookup has read it too.
  const lifetime = entries.format.hasEnvelope ? expiresAt - now + settings.staleFor : settings.longestTtl
  const marker = found.compared?.states.get(TenantMarkers.keyOf(found.key))
  const renewal = TenantMarkers.renew(backend, { key: found.key, lifetime }, marker, now)
  return renewal === undefined ? verdict : Effect.as(renewal, verdict)
}
