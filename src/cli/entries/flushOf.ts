/** Flushes the cache for `ghostdb flush` and for the page of `ghostdb ui`. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import type { GhostDBService } from "../../core/model/GhostDBService.ts"
import { UsageError } from "../terminal/exit.ts"

/** On Redis, a prefix that does not allow a flush is a defect, which becomes a `UsageError`. */
export const flushOf = (db: GhostDBService) =>
  Effect.catchDefect(db.flush, (defect) =>
    Cause.isIllegalArgumentError(defect) ? new UsageError({ message: defect.message }) : Effect.die(defect)
  )
