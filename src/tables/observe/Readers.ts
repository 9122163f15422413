/**
 * Tells by the call stack who reads an `AsyncLocalStorage`. If the program reads one while it computes a cached result,
 * the result may depend on the **store** (what `getStore` returns), and is not right for other callers. A tracer
 * (Sentry, dd-trace, OpenTelemetry) reads its storage at each statement, and no result depends on that. But a program
 * may also get its user from the tracer's storage.
 *
 * **A read is the tracer's own only if no code of the program can receive the store.** The frames on top of the stack
 * are then all the tracer's, and the code that has called them has asked for no data (`<` means "called by"):
 *
 * ```text
 * getStore < dd-trace < node:diagnostics_channel     the tracer's own: it has heard of a statement
 * getStore < @opentelemetry/api < … < pg-pool        the tracer's own: it has patched the driver
 * getStore < getIsolationScope < tenants.ts          the program's, also inside a patched pool
 * ```
 *
 * Packages are known by their paths. So in a bundle, or on a runtime that shows no stack, each read is the program's.
 */
import * as NodeInternals from "../../core/runtime/NodeInternals.ts"

interface Frame {
  readonly scriptName: string
  readonly functionName: string
  readonly lineNumber: number
}

const getCallSites: ((count: number, options: { readonly sourceMap: boolean }) => ReadonlyArray<Frame>) | undefined =
  Object(NodeInternals.builtin("node:util")).getCallSites

/** How many frames to fetch, in turn. Each costs a microsecond, a few mostly decide, and Node.js gives 200 at most. */
const depths = [12, 200]

/** Matches the files of some packages, but not those of the packages below them. */
const filesOf = (names: string) =>
  new RegExp(String.raw`[\\/]node_modules[\\/](?:${names.replaceAll("/", String.raw`[\\/]`)})[\\/](?!.*node_modules)`)

const tracers = filesOf("@sentry|@opentelemetry|@datadog|dd-trace|dc-polyfill|@prisma/instrumentation")

/** These call a tracer only to make and end the spans of Effect. */
const bridges = filesOf("@sentry/effect|@effect/opentelemetry")

/** Drivers never call a tracer on purpose, so such a call is to a function that the tracer has patched. */
const drivers = filesOf("pg|pg-pool|postgres|@effect/sql-pg|@electric-sql/pglite")

const ofEffect = filesOf("effect")

/** Matches the functions of a tracer that give nothing of the store to their caller. Sentry patches `toString`. */
const writeOnlyFunctions =
  /(?:^|\.)(?:start(?:Active|Inactive)?Span(?:Manual)?|addBreadcrumb|capture(?:Exception|Message)|set(?:Tag|Extra|Attribute|Context)s?|debug|info|warn|error|toString)(?:\$\d+)?$/

/** Matches a tracer's functions that return the store. A promise may call one, without a frame of the program. */
const getters = /^(?:get|active$)/

let ownFolder: string | undefined

/** Whether a frame is of this package. `top` is this file's, which in a bundle tells nothing. */
const isOwn = ({ scriptName }: Frame, top: Frame | undefined): boolean => {
  ownFolder ??= /^.*[\\/]effect-ghostdb[\\/]dist[\\/]|^.*[\\/](?=tables[\\/]observe[\\/]Readers\.ts)/.exec(
    top?.scriptName ?? ""
  )?.[0]
  return ownFolder !== undefined && scriptName.startsWith(ownFolder)
}

/** Who reads: a tracer for itself, a program through a tracer, or a program directly. */
type Reader = "tracer" | "through" | "direct"

/** The innermost frame comes first. Gives undefined if more frames are needed. */
const readerIn = (frames: ReadonlyArray<Frame>, isWholeStack: boolean): Reader | undefined => {
  /** The outermost function of the tracer so far. */
  let entry: string | undefined
  for (const frame of frames) {
    const { functionName, scriptName } = frame
    if (scriptName === "node:diagnostics_channel" || bridges.test(scriptName)) return "tracer"
    if (tracers.test(scriptName)) entry = functionName
    else if (scriptName.startsWith("node:")) continue
    else if (entry !== undefined) {
      const isPatch = (drivers.test(scriptName) || isOwn(frame, frames[0])) && !getters.test(entry)
      return isPatch || writeOnlyFunctions.test(entry) ? "tracer" : "through"
    } else if (!isOwn(frame, frames[0])) return "direct"
  }
  if (!isWholeStack) return undefined
  return entry === undefined ? "direct" : getters.test(entry) ? "through" : "tracer"
}

/** Whether each storage is a tracer's. That of a program is read directly, so its later reads need no stack. */
const ofTracers = new WeakMap<object, boolean>()

export const isOfTracer = (storage: object): boolean => ofTracers.get(storage) === true

let isTracing = false

/**
 * Sets whether only a tracer's code is running, as in its hook around each step of a fiber. A read of its storage is
 * then its own, without a look at the stack, which would be too slow there. Gives the old value.
 */
export const setTracing = (isOn: boolean): boolean => {
  const before = isTracing
  isTracing = isOn
  return before
}

/** Whether the present read of a storage is a tracer's own. Call it inside the patched `getStore`, for its stack. */
export const isTracersOwn = (storage: object): boolean => {
  const known = ofTracers.get(storage)
  if (known === false || getCallSites === undefined) return false
  if (known === true && isTracing) return true
  for (const depth of depths) {
    const frames = getCallSites(depth, { sourceMap: false })
    const reader = readerIn(frames, frames.length < depth)
    if (reader === undefined) continue
    if (known === undefined) ofTracers.set(storage, reader !== "direct")
    return reader === "tracer"
  }
  return false
}

/** The file and the line of the calling code, below the frames of this package, Effect, the runtime and tracers. */
export const callSite = (): string | undefined => {
  const frames = getCallSites?.(40, { sourceMap: true }) ?? []
  const isBetween = ({ scriptName }: Frame) => [/^(?:node:|$)/, ofEffect, tracers].some((some) => some.test(scriptName))
  const found = frames.find((frame) => !isOwn(frame, frames[0]) && !isBetween(frame))
  return found === undefined || found === frames[0] ? undefined : `${found.scriptName}:${found.lineNumber}`
}
