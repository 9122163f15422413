/**
 * The step of a lookup for a tenant's entry, in a store where removing a key outside any tenant's namespace must remove
 * it for all tenants too. No server can list the tenants' keys. So a loaded entry records a small **version** entry of
 * the key outside, which that removal deletes, and is a miss if it has recorded none. For a value that was put, a
 * **marker** entry makes that removal fail instead.
 */
import * as Effect from "effect/Effect"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as Eager from "../../core/runtime/Eager.ts"
import * as StoreUse from "../context/StoreUse.ts"
import * as TenantMarkers from "../tags/TenantMarkers.ts"
import type { Call } from "./Call.ts"
import { unusable, type Verdict } from "./LookupVerdict.ts"

export const check = <A, E, R>(
  call: Call<A, E, R>,
  verdict: Eager.Maybe<Verdict<A, E>, R>
): Eager.Maybe<Verdict<A, E>, R> => {
  if (!Eager.isValue(verdict)) return Effect.flatMap(verdict, (verdict) => Eager.toEffect(check(call, verdict)))
  if (verdict._tag === "Miss" || verdict.found.entry._tag === "Failure") return verdict
  const { backend, caller, entries, settings } = call
  const { found } = verdict
  const { expiresAt, inner, isLoaded } = verdict.found.entry.success
  const usage = StoreUse.of(backend.context, entries.name.text)
  const hasOutsideVersion = inner?.[ReservedKeys.outOfNamespace(found.key).text] !== undefined
  if (hasOutsideVersion) {
    usage.hasFollowers = true
    return verdict
  }
  // COMPAT(0.13.0, data): What that release has loaded follows no version, and so may have missed a removal.
  if (isLoaded && entries.origins.declared !== false) return unusable(found, "version")
  // The value may have no other source, so it is served, and its marker must live as long as it does.
  usage.hasWrittenValues = true
  const now = caller.clock.currentTimeMillisUnsafe()
  const lifetime = entries.format.hasEnvelope ? expiresAt - now + settings.staleFor : settings.longestTtl
  const marker = found.compared?.states.get(TenantMarkers.keyOf(found.key))
  const renewal = TenantMarkers.renew(backend, { key: found.key, lifetime }, marker, now)
  return renewal === undefined ? verdict : Effect.as(renewal, verdict)
}
