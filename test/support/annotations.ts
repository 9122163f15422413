/** What a logger is told. */
import { type Logger, References } from "effect"

/** The annotations of a log entry. */
export const annotationsOf = ({ fiber }: Logger.Options<unknown>): Readonly<Record<string, unknown>> =>
  fiber.getRef(References.CurrentLogAnnotations)
