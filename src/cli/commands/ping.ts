/** `ghostdb ping`: which nodes answer, how fast, and why the others do not. */

import * as Clock from "effect/Clock"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import { advice } from "../../client/operator/checkName.ts"
import * as Monitor from "../../client/operator/Monitor.ts"
import type * as Probe from "../../client/operator/Probe.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import { allAnswered, type ConnectionOptions, nameCheck, withMonitor, withProbe } from "../connect/nodeClient.ts"
import { NoAnswer } from "../terminal/exit.ts"
import { faultText } from "../terminal/faults.ts"
import {
  type Cell,
  type Column,
  count,
  inCharset,
  milliseconds,
  print,
  printNote,
  printTable,
  stdoutPaint,
  table,
  toJson,
  write
} from "../terminal/output.ts"
import { Stdio } from "../terminal/Standard.ts"

interface PingAnswer {
  readonly node: string
  readonly answer: Result.Result<Probe.Pong, Fault>
  /** A warning that the node's host name leads to several nodes; undefined if there is no sign of that. */
  readonly nameWarning: string | undefined
}

const nameWarningCell = (nameWarning: string): Cell => ({ text: `answers, but its name ${nameWarning}`, style: "red" })

const warningOf = (nameWarning: string | undefined) =>
  nameWarning === undefined ? {} : { warning: `its name ${nameWarning}` }

const answerJson = ({ answer, nameWarning, node }: PingAnswer) =>
  Result.match(answer, {
    onFailure: ({ detail, reason }) => ({ node, answers: false, reason, detail }),
    onSuccess: ({ dialect, millis }) => ({
      node,
      answers: true,
      dialect,
      millis: Math.round(millis * 1000) / 1000,
      ...warningOf(nameWarning)
    })
  })

const answerRow = ({ answer, nameWarning, node }: PingAnswer): ReadonlyArray<Cell> =>
  Result.match(answer, {
    onFailure: (fault) => [node, "", "", { text: faultText(fault), style: "red" }],
    onSuccess: ({ dialect, millis }) => [
      node,
      dialect,
      milliseconds(millis),
      nameWarning === undefined ? { text: "answers", style: "green" } : nameWarningCell(nameWarning)
    ]
  })

/** Fails if some nodes have not answered, or all have refused the request. */
const failUnlessAllAnswer = (answers: ReadonlyArray<PingAnswer>) => {
  const silent = answers.flatMap(({ answer, node }) => (Result.isFailure(answer) ? [{ node, ...answer.failure }] : []))
  const names = silent.map(({ node }) => node)
  if (silent.length < answers.length) return allAnswered(names, answers.length)
  // A fault with an HTTP status is a refusal, as of a wrong token.
  const does = silent.every(({ status }) => status !== undefined) ? "accepts the request" : "answers"
  return new NoAnswer({ message: `none of ${answers.length} nodes ${does}` })
}

interface PingOptions {
  readonly connection: ConnectionOptions
  readonly interval: Duration.Duration
  readonly json: boolean
  readonly watch: boolean
}

export const ping = Effect.fnUntraced(function* (options: PingOptions) {
  yield* options.watch ? watch(options) : once(options)
})

const once = ({ connection, json }: PingOptions) =>
  withProbe(connection, (probe, { nodes }) =>
    Effect.gen(function* () {
      const check = yield* nameCheck(connection)
      const pinged = yield* Effect.forEach(
        nodes,
        (node) => Effect.map(Effect.result(probe.ping(node)), (answer) => ({ node, answer })),
        { concurrency: "unbounded" }
      )
      // The names are checked after the pings, so that this does not affect their times.
      const answers = yield* Effect.forEach(
        pinged,
        ({ answer, node }): Effect.Effect<PingAnswer> =>
          Effect.map(Result.isSuccess(answer) ? check(node) : Effect.succeed(undefined), (nameWarning) => ({
            node,
            answer,
            nameWarning
          })),
        { concurrency: "unbounded" }
      )
      yield* json
        ? print(toJson({ nodes: answers.map(answerJson) }))
        : printTable(
            [{ title: "NODE" }, { title: "DIALECT" }, { title: "TIME", align: "right" }, { title: "PING" }],
            answers.map(answerRow)
          )
      const misnamed = answers.flatMap(({ nameWarning, node }) => (nameWarning === undefined ? [] : [node]))
      if (misnamed.length > 0)
        yield* printNote(`ghostdb: several nodes share the name ${misnamed.join(", ")}. ${advice}`)
      yield* failUnlessAllAnswer(answers)
    }).pipe(Effect.scoped)
  )

const columns: ReadonlyArray<Column> = [
  { title: "NODE" },
  { title: "DIALECT" },
  ...["PINGS", "LOST", "LAST", "MIN", "MEDIAN", "P99"].map((title) => ({ title, align: "right" as const })),
  { title: "" }
]

const summaryOf = (view: Monitor.NodeView) => ({
  ...Monitor.roundTripSummary(view),
  last: view.roundTrips.at(-1)?.millis ?? Number.NaN
})

const summaryRow = (view: Monitor.NodeView, nameWarning: string | undefined): ReadonlyArray<Cell> => {
  const { last, median, min, p99 } = summaryOf(view)
  return [
    view.node,
    Option.getOrElse(view.dialect, () => ""),
    count(view.pings),
    view.lost === 0 ? "0" : { text: count(view.lost), style: "red" },
    ...[last, min, median, p99].map(milliseconds),
    Option.match(view.failure, {
      onNone: (): Cell => (nameWarning === undefined ? "" : nameWarningCell(nameWarning)),
      onSome: (fault) => ({ text: faultText(fault), style: "red" })
    })
  ]
}

const roundedOrNull = (millis: number) => (Number.isNaN(millis) ? null : Math.round(millis * 1000) / 1000)

type NameWarnings = ReadonlyMap<string, string | undefined>

const summaryJson = (at: number, { nodes }: Monitor.MonitorState, nameWarnings: NameWarnings) => ({
  time: new Date(at).toISOString(),
  nodes: [...nodes.values()].map((view) => {
    const { last, median, min, p99 } = summaryOf(view)
    return {
      node: view.node,
      answers: view.status === "live",
      dialect: Option.getOrNull(view.dialect),
      pings: view.pings,
      lost: view.lost,
      lastMillis: roundedOrNull(last),
      minMillis: roundedOrNull(min),
      medianMillis: roundedOrNull(median),
      p99Millis: roundedOrNull(p99),
      reason: Option.getOrNull(Option.map(view.failure, ({ reason }) => reason)),
      ...warningOf(nameWarnings.get(view.node))
    }
  })
})

/** Pings until a signal arrives. On a terminal it redraws one table; elsewhere it prints a table for each interval. */
const watch = ({ connection, interval, json }: PingOptions) =>
  withMonitor(connection, { interval, metrics: false }, (monitor) =>
    Effect.gen(function* () {
      const { env, output } = yield* Stdio
      const paint = yield* stdoutPaint
      const draws = output.isTTY === true && !json
      let drawn = 0
      let nameWarnings: NameWarnings = new Map()
      const check = yield* nameCheck(connection)
      const checkNames = Effect.gen(function* () {
        const live = [...(yield* monitor.state).nodes.values()].filter(({ status }) => status === "live")
        const entryOf = ({ node }: Monitor.NodeView) =>
          Effect.map(check(node), (nameWarning) => [node, nameWarning] as const)
        nameWarnings = new Map(yield* Effect.forEach(live, entryOf, { concurrency: "unbounded" }))
      })
      const show = Effect.gen(function* () {
        const state = yield* monitor.state
        if (json) return yield* print(toJson(summaryJson(yield* Clock.currentTimeMillis, state, nameWarnings)))
        const lines = table(
          columns,
          [...state.nodes.values()].map((view) => summaryRow(view, nameWarnings.get(view.node))),
          paint
        ).map((line) => inCharset(line, env))
        const up = draws && drawn > 0 ? `\u001b[${drawn}A\u001b[J` : ""
        drawn = lines.length
        yield* write(output, `${up}${lines.join("\n")}\n`)
      })
      const pinged = Stream.filter(monitor.changes, ({ nodes }) =>
        [...nodes.values()].every(({ status }) => status !== "unknown")
      )
      yield* Stream.runHead(pinged)
      yield* Effect.forkScoped(Effect.forever(Effect.andThen(checkNames, Effect.sleep("5 seconds"))))
      return yield* Effect.forever(Effect.andThen(show, Effect.sleep(interval))).pipe(Effect.onInterrupt(() => show))
    }).pipe(Effect.scoped)
  )
