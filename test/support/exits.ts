import { Cause, Exit, Option, Result } from "effect"

/** The defect with which an effect died, as text. Empty if it did not die. */
export const defectOf = (exit: Exit.Exit<unknown, unknown>): string =>
  Exit.isFailure(exit)
    ? Option.match(Result.getSuccess(Cause.findDefect(exit.cause)), { onNone: () => "", onSome: String })
    : ""
