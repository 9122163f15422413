/** Turns repeated readings of a file or a URL into a stream of node lists. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Equivalence from "effect/Equivalence"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import type { NodesFileError } from "../../core/model/GhostDBError.ts"
import * as NodeList from "../../core/model/NodeList.ts"
import { type DurationLike, durationMillis, type ShortText } from "../../core/model/Ttl.ts"
import { summaries } from "./Lines.ts"
import * as NodeRemovals from "./NodeRemovals.ts"
import { nodesFileError, type Parsed, parse, type Warning } from "./Parse.ts"

/**
 * The current nodes of a source, and their changes.
 *
 * @category models
 * @since 0.1.0
 */
export interface Watched {
  /** The addresses at the time of the call, in the order of the file. */
  readonly nodes: NodeList.NodeList
  /**
   * Emits the complete list of addresses whenever it differs from the previous list, which at first is `nodes`. No
   * change between the call and the start of the stream is lost. The source is watched while the stream runs. It does
   * not fail: if the source cannot be read or parsed, that is logged as a warning, once until it changes.
   *
   * An added node is in the list at once, unless it may be the beginning of a longer address in a file that is being
   * written. A removed node stays, after the others, until the source has not changed for `confirmRemovals` and was
   * read again; if the source keeps changing, until no reading has listed it for 30 seconds. A change of `replicas`
   * also gives a new list, once the source has not changed for `confirmRemovals`.
   */
  readonly changes: Stream.Stream<NodeList.NodeList>
}

/**
 * How removals of nodes are confirmed.
 *
 * @category options
 * @since 0.1.0
 */
export interface RemovalOptions {
  /**
   * The delay before a node that is missing from the source is removed. The source is then read again, and must be
   * unchanged, because a file that is being written is incomplete for a while. Default 2 seconds.
   */
  readonly confirmRemovals?: DurationLike | ShortText | undefined
  /** @internal Gets the parser's warnings about the first reading, for the `ghostdb` command, which hides the log. */
  readonly onWarnings?: ((warnings: ReadonlyArray<Warning>) => Effect.Effect<void>) | undefined
}

export const load = (file: string, content: string): Effect.Effect<Parsed, NodesFileError> =>
  Effect.tap(Effect.fromResult(parse(file, content)), ({ warnings }) =>
    Effect.forEach(summaries(warnings), (text) => Effect.logWarning(`${file}:${text}`))
  )

export type Reading = Result.Result<string, NodesFileError>

const sameReading = Result.makeEquivalence(
  Equivalence.String,
  Equivalence.mapInput(Equivalence.String, (error: NodesFileError) => error.message)
)

const lacksFinalNewline = (reading: Reading): boolean => Result.isSuccess(reading) && !/[\r\n]$/.test(reading.success)

export interface Readings {
  /** Emits whenever it is time to read. Anything emitted during a reading causes one more reading. */
  readonly triggers: Stream.Stream<unknown>
  readonly read: Effect.Effect<Reading>
}

/** A source that has been read once. */
export interface Source {
  /** Names the source in logs. */
  readonly file: string
  readonly content: string
  /** Sets up the later readings. It runs once for each run of the stream `changes`. */
  readonly readings: Effect.Effect<Readings>
  /** Why the new list `nodes` should not replace the `present` one, if there is a reason. */
  readonly reasonToIgnore?:
    | ((present: ReadonlyArray<string>, nodes: ReadonlyArray<string>) => string | undefined)
    | undefined
}

export const monotonicMillis = Effect.map(Clock.monotonicTimeNanos, (nanos) => Number(nanos) / 1e6)

/** Makes an alarm, whose `ticks` emits at the time given to `set`. A new time replaces one that is still pending. */
const makeAlarm = Effect.map(Latch.make(false), (isSet) => {
  let at = 0
  const tick = isSet.await.pipe(
    Effect.andThen(monotonicMillis),
    Effect.flatMap((now) => Effect.sleep(Math.max(at - now, 0))),
    Effect.andThen(isSet.close)
  )
  return {
    set: (time: number) =>
      Effect.suspend(() => {
        at = time
        return isSet.open
      }),
    ticks: Stream.fromEffectRepeat(tick)
  }
})

interface WatchState {
  readonly reading: Reading
  /** The nodes that the reading lists, if it can be used. */
  readonly listed: Option.Option<NodeList.NodeList>
  readonly removals: NodeRemovals.Removals
}

/** The nodes of the first reading, and the changes that later readings find. */
export const watched = Effect.fnUntraced(function* (
  { content, reasonToIgnore, file, readings }: Source,
  options?: RemovalOptions
): Effect.fn.Return<Watched, NodesFileError> {
  const { nodes, warnings } = yield* load(file, content)
  if (options?.onWarnings !== undefined) yield* options.onWarnings(warnings)
  const confirmAfter = durationMillis("confirmRemovals", options?.confirmRemovals ?? "2 seconds")
  const initial: WatchState = {
    reading: Result.succeed(content),
    listed: Option.some(nodes),
    removals: NodeRemovals.make(nodes)
  }
  const parsed = (reading: Reading, present: ReadonlyArray<string>) =>
    Effect.fromResult(reading).pipe(
      Effect.flatMap((content) => load(file, content)),
      Effect.flatMap(({ nodes }) => {
        const reason = reasonToIgnore?.(present, nodes)
        return reason === undefined ? Effect.succeed(Option.some(nodes)) : Effect.fail(nodesFileError(file, { reason }))
      }),
      Effect.catch((error) =>
        Effect.as(Effect.logWarning(`${error.message}; the nodes stay as they are`), Option.none())
      )
    )
  const next = Effect.fnUntraced(function* (last: WatchState, reading: Reading): Effect.fn.Return<WatchState> {
    const listed = sameReading(last.reading, reading) ? last.listed : yield* parsed(reading, last.removals.listed)
    const now = yield* monotonicMillis
    const removals = Option.match(listed, {
      onNone: () => NodeRemovals.unusable(last.removals),
      onSome: (nodes) =>
        NodeRemovals.read(last.removals, { nodes, lacksFinalNewline: lacksFinalNewline(reading) }, now, confirmAfter)
    })
    return { reading, listed, removals }
  })
  const changes = Effect.gen(function* () {
    const { read, triggers } = yield* readings
    const alarm = yield* makeAlarm
    return Stream.merge(triggers, alarm.ticks, { haltStrategy: "left" }).pipe(
      Stream.buffer({ capacity: 1, strategy: "sliding" }),
      Stream.mapEffect(() => read),
      Stream.mapAccumEffect(
        () => initial,
        Effect.fnUntraced(function* (last, reading) {
          const state = yield* next(last, reading)
          const confirmAt = NodeRemovals.confirmAt(state.removals, confirmAfter)
          if (confirmAt !== undefined) yield* alarm.set(confirmAt)
          const nodes = NodeRemovals.nodes(state.removals)
          const isChanged = !NodeList.equals(nodes, NodeRemovals.nodes(last.removals))
          return [state, isChanged ? [nodes] : []] as const
        })
      )
    )
  })
  return { nodes, changes: Stream.unwrap(changes) }
})

export const defaultPoll: Schedule.Schedule<unknown> = Schedule.spaced("30 seconds")
