/** Turns `--namespace` into the tenant that owns entries, and gives that tenant's keys as the servers store them. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Owners from "../../cache/context/Owners.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import { UsageError } from "../terminal/exit.ts"

/** An empty name is refused, since it usually comes from an unset shell variable. */
export const tenantOf = (namespace: Option.Option<string>): Effect.Effect<Owners.Owner, UsageError> =>
  Option.contains(namespace, "")
    ? Effect.fail(new UsageError({ message: "--namespace is empty" }))
    : Effect.succeed(Option.match(namespace, { onNone: () => Owners.nobody, onSome: Owners.named }))

export const keyOf = (owner: Owners.Owner, key: string): string => Owners.keyOf(owner, ReservedKeys.ofUser(key))
