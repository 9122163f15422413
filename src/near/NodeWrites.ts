/**
 * Polls one node for the keys that any client writes there, so that near caches can drop them. A consistent near cache
 * also asks for a **confirmation** before a read: an immediate reply with all writes up to now.
 * `server/node/RecentWrites.ts` is the node's side.
 */
import type * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { LongPollConnections } from "../core/backend/Backend.ts"
import { parse } from "../core/model/JsonCodec.ts"
import type { Reply } from "../core/model/Wire.ts"
import * as Fibers from "../core/runtime/Fibers.ts"
import * as Later from "../core/runtime/Later.ts"

/** For how long a reply is trusted, in milliseconds from when its request was sent. */
export const trustTime = 950

/** The least time between two requests, in milliseconds, so that a busy node reports many writes in one reply. */
const gap = 25

/**
 * The gap while confirmations report the writes anyway. A node without writes holds a poll for this long too, and
 * `trustTime` allows for that delay.
 */
const longGap = 300

/** The pause, in milliseconds, before a node is asked again that is silent or cannot report its writes. */
const retryTime = 500

/**
 * The outcome of asking for recent writes: a node, or the shared entry that serves where nodes cannot report them.
 * `"Silent"` means that it gave no usable answer.
 */
export type Report =
  | {
      readonly _tag: "Told"
      /** The written keys, or `null` for all keys. */
      readonly keys: ReadonlyArray<string> | null
      /** Near caches may answer without a further report until this time, in milliseconds of the monotonic clock. */
      readonly until: number
      /** The nodes whose writes this one has taken while they were unreachable, and has not handed over. */
      readonly owed: ReadonlyArray<string>
    }
  | { readonly _tag: "Silent" }
  /** The node answers, but has no command that reports its writes. */
  | { readonly _tag: "Unable" }

/** A node's writes as on the wire. `Next` is the cursor for the next request, and `More` says that keys are left. */
interface News {
  readonly Next: string
  readonly More: boolean
  readonly Owed: ReadonlyArray<string>
  readonly Keys: ReadonlyArray<string> | null
}

type Answer = News | "Silent" | "Unable"

export type Confirmation = "Confirmed" | "Silent" | "Unable"

/** The connections to the nodes. Confirmations have their own, since they would end a long poll ahead of them. */
export interface Lines {
  readonly polls: LongPollConnections
  readonly confirmations: LongPollConnections
}

export interface NodeWrites {
  readonly listen: Effect.Effect<never>
  readonly confirm: Effect.Effect<Confirmation>
  /** Ends a long gap between two polls, since somebody needs the next one. */
  readonly hurry: () => void
}

/** The channel for which a node is followed. */
export interface Follower {
  /** Takes each reply and each failure of a poll, and the news that a confirmation brings. */
  readonly report: (report: Report) => void
  /** Runs after such a failure, and lets the client find out whether the node is dead. */
  readonly check: Effect.Effect<void>
  /** Whether all near caches that listen are consistent. */
  readonly allConfirm: () => boolean
}

export const make = (
  { confirmations, polls }: Lines,
  node: string,
  clock: Clock.Clock,
  { allConfirm, check, report }: Follower
): NodeWrites => {
  const texts = Schema.Array(Schema.String)
  const isNews = Schema.is(
    Schema.Struct({ Next: Schema.String, More: Schema.Boolean, Owed: texts, Keys: Schema.NullOr(texts) })
  )
  /**
   * The cursor in the node's list up to which all writes have been reported, or undefined while the node is not heard.
   * A late reply may set it back, which only reports some keys twice.
   */
  let After: string | undefined
  let until = 0
  let canConfirm = true
  /** When the last confirmation was sent, if it has shown that all is well. */
  let confirmedAt = -Infinity
  let hurried: Deferred.Deferred<void> | undefined
  /** The last valid reply. Until its next write, a node repeats the same text, which is then not parsed again. */
  let last: { readonly body: string; readonly news: News } | undefined

  const answerOf = (command: string, { body, status }: Reply): Answer => {
    if (status !== 200) return "Silent"
    if (last?.body !== body) {
      const news = parse(body)
      if (!isNews(news)) return command === "ping" ? "Unable" : "Silent"
      last = { body, news }
    }
    const { Keys, More, Next, Owed } = last.news
    // A poll and a confirmation often bring the same news.
    return { Keys: Next === After ? [] : Keys, More, Next, Owed }
  }
  const ask = (line: LongPollConnections, command: string, body: object, sentAt: number) =>
    Effect.match(line.post(node, command, JSON.stringify(body), sentAt + trustTime), {
      onFailure: (): Answer => "Silent",
      onSuccess: (reply) => answerOf(command, reply)
    })
  const release = Effect.suspend(() => {
    After = undefined
    return Effect.andThen(polls.release(node), confirmations.release(node))
  })

  const pauseBeforePoll = Effect.fnUntraced(function* (sentAt: number) {
    const leftOf = (gap: number) => sentAt + gap - Fibers.now(clock)
    hurried = yield* Deferred.make<void>()
    if (confirmedAt > sentAt - longGap && allConfirm() && leftOf(longGap) > 0)
      yield* Effect.timeoutOption(Deferred.await(hurried), leftOf(longGap))
    const left = leftOf(gap)
    if (left > 0) yield* Effect.sleep(left)
  })
  const hurry = () => {
    confirmedAt = -Infinity
    if (hurried !== undefined) Later.complete(hurried, Effect.void)
  }

  const listen = Effect.gen(function* () {
    for (;;) {
      const sentAt = Fibers.now(clock)
      // The first request is a ping, because a raft server would write a command that it does not know to its log.
      const news = yield* After === undefined
        ? ask(polls, "ping", { Writes: null }, sentAt)
        : ask(polls, "writes", { After }, sentAt)
      if (typeof news !== "string") {
        After = news.Next
        // The node may have been replaced by a newer one.
        if (news.Keys === null) canConfirm = true
        if (!news.More) until = polls.isInProcess === true ? Infinity : sentAt + trustTime
        report({ _tag: "Told", keys: news.Keys, until, owed: news.Owed })
        if (!news.More && polls.isInProcess !== true) yield* pauseBeforePoll(sentAt)
        continue
      }
      After = undefined
      report({ _tag: news })
      if (news === "Silent") yield* Effect.andThen(release, check)
      yield* Effect.sleep(retryTime)
    }
  })

  const confirm: NodeWrites["confirm"] = Effect.suspend(() => {
    if (!canConfirm) return Effect.succeed("Unable")
    if (After === undefined) return Effect.succeed("Silent")
    const sentAt = Fibers.now(clock)
    return Effect.flatMap(ask(confirmations, "ping", { Writes: null, After }, sentAt), (news) => {
      if (After === undefined) return Effect.succeed("Silent")
      if (news === "Unable") canConfirm = false
      // Only a poll finds out that the node is dead, or that it has handed over what it owes.
      if (typeof news === "string" || news.Owed.length > 0) hurry()
      else confirmedAt = sentAt
      if (typeof news === "string") return Effect.succeed(news)
      After = news.Next
      if (news.Keys?.length !== 0 || news.Owed.length > 0)
        report({ _tag: "Told", keys: news.Keys, until, owed: news.Owed })
      return news.More ? confirm : Effect.succeed("Confirmed")
    })
  })

  return { listen: Effect.ensuring(Effect.interruptible(listen), release), confirm, hurry }
}
