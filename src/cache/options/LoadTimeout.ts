/** The error of a load that outlasts `timeout.hard`. */

import * as Schema from "effect/Schema"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"

/**
 * The effect of a `getOrElse` has not ended within `timeout.hard`. It continues in the background, and its value is
 * stored. Where the value cannot be stored, as in a transaction, the effect is interrupted instead.
 *
 * @category errors
 * @since 0.1.0
 */
export class LoadTimeout extends Schema.TaggedError<LoadTimeout>()("LoadTimeout", {
  /** The key, with the store's prefix. */
  key: Schema.String,
  /** Milliseconds that the caller has waited. */
  waited: Schema.Number
}) {
  override get message(): string {
    return `no value for ${ReservedKeys.describe(this.key)} within ${this.waited} ms, the limit of timeout.hard`
  }
}
