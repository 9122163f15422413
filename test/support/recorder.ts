import { Inspectable, Logger, type Record } from "effect"
import { annotationsOf } from "./annotations.ts"

export interface Line {
  readonly level: string
  readonly text: string
  readonly annotations: Readonly<Record<string, unknown>>
}

/** A logger that replaces the default one and keeps what is logged. */
export const recorder = () => {
  const lines: Array<Line> = []
  const logger = Logger.make<unknown, void>((options) => {
    const { cause, logLevel, message } = options
    lines.push({
      level: logLevel.toUpperCase(),
      text: `${Inspectable.toStringUnknown(message)} ${Inspectable.toStringUnknown(cause)}`,
      annotations: annotationsOf(options)
    })
  })
  return { lines, layer: Logger.layer([logger]) }
}
