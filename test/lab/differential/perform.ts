/** Runs the steps of a unit on a driver, and records what the application sees. */
import { type Application, described, lossOf, type Sql } from "./drivers/Application.ts"
import type { Step, Transaction } from "./Program.ts"

/** What a transaction records when its body has ended. Before that, it cannot have committed. */
export const endOfBody = "the body has ended"

const rollback = new Error("the program rolls back")

/** Adds each result or error to `seen`, as a text. It fails only if the connection is lost, or a call times out. */
export const perform = async (application: Application, sql: Sql, step: Step, seen: Array<string>): Promise<void> => {
  const shown = (result: Promise<unknown> | undefined) => {
    if (result === undefined) throw new Error(`the driver has no ${step.kind}`)
    return result.then(
      (value) => JSON.stringify(value) ?? "done",
      (error) => (lossOf(error) === undefined ? `error: ${described(error)}` : Promise.reject(error))
    )
  }
  const record = async (result: Promise<unknown> | undefined) => void seen.push(await shown(result))

  const transact = async ({ commits, steps, texts }: Transaction, on: Sql, depth: number) => {
    const body = async (inner: Sql) => {
      for (const one of steps) {
        await (one.kind === "transaction" ? transact(one, inner, depth + 1) : perform(application, inner, one, seen))
      }
      if (depth === 0) seen.push(endOfBody)
    }
    if (texts === undefined && on.transaction !== undefined) {
      return record(on.transaction((inner) => body(inner).then(() => (commits ? undefined : Promise.reject(rollback)))))
    }
    const usual =
      depth === 0
        ? { begin: "begin", end: commits ? "commit" : "rollback" }
        : { begin: `savepoint s${depth}`, end: `${commits ? "release" : "rollback to"} savepoint s${depth}` }
    const { begin, end } = texts ?? usual
    await record(on.query({ kind: "query", text: begin }))
    await body({ ...on, transaction: undefined })
    await record(on.query({ kind: "query", text: end }))
  }

  switch (step.kind) {
    case "query":
      return record(sql.query(step))
    case "transaction":
      return transact(step, sql, 0)
    case "burst": {
      // The results are recorded in the order of the queries, since a read's may come before an earlier write's.
      const results = step.queries.map((query) => shown(sql.query(query)))
      await Promise.allSettled(results)
      for (const result of results) seen.push(await result)
      return
    }
    case "copy in":
      return record(sql.copyIn?.(step.text, step.lines))
    case "copy out":
      return record(sql.copyOut?.(step.text))
    case "cursor":
      return record(sql.cursor(step.text))
    case "end":
      return record(application.endDuring?.(step.query))
  }
}
