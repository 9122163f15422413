/**
 * The tests that run in `auditAll`, and the clients that are **audited**: their hits are compared with fresh loads, and
 * each difference is a **finding**. A server that tests share runs in fibers of its own, and a test need not have that
 * server's client in its context. So tests and clients find each other through this registry. A `ClientContext`
 * identifies a client, and `auditing` is the state that a fiber inherits from the `auditAll` around it, if any.
 */
import * as Effect from "effect/Effect"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import { perProcess } from "../../core/model/perProcess.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as Redaction from "../../core/telemetry/Redaction.ts"
import type { Auditing } from "../context/Auditing.ts"

/** One run of `auditAll`. */
export interface Test {
  readonly findings: Array<Error>
  /** Functions that are called when the test has ended, and give further findings. */
  readonly verdicts: Array<() => ReadonlyArray<Error>>
  /** The `auditAll` that this one is nested in. */
  readonly outer: Test | undefined
  /** The clients that the test is known to use: that of its context, and those that its fibers have made or read. */
  readonly clients: Set<ClientContext>
  /** These clients have served hits that nobody has audited while the test ran, which causes a warning. */
  readonly missed: Set<ClientContext>
  /** True once the test's own effect has ended. */
  isEnding: boolean
}

/** A remembered call of a store, whose load the audit can run again after the caller has gone. */
export interface Read {
  /** The test whose fiber made the call, if any. */
  readonly test: Test | undefined
  /** Loads these keys again, and gives a finding for each entry that is outdated. */
  readonly check: (keys: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<Error>>
  /**
   * Returns the keys whose entries exist, equal a fresh load, and must be invalidated by the program itself. Before a
   * test starts, the reads of all other keys are forgotten, so that it is not blamed for what earlier tests have left.
   */
  readonly confirm: (keys: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<string>>
}

/** A client of `GhostDB.audited`. */
export class Audited {
  readonly context: ClientContext
  /** The last call that has read each key. */
  readonly reads = new Lru<string, Read>(10_000)
  /** The stores, by name, whose keys the program has written or deleted itself. Their loads need declare no table. */
  readonly written = new Set<string>()

  constructor(context: ClientContext) {
    this.context = context
  }
}

/**
 * The audited clients and the running tests, shared by all copies of the package. A fiber's test is looked up by the
 * array of findings that the fiber carries.
 */
const { audited, running } = perProcess("Auditing/tests", () => ({
  audited: new Map<ClientContext, Audited>(),
  running: new Map<Test["findings"], Test>()
}))

export const begin = (auditing: Auditing | undefined, client: ClientContext | undefined): Test => {
  const clients = new Set(client && [client])
  const test: Test = {
    findings: [],
    verdicts: [],
    outer: testOf(auditing),
    clients,
    missed: new Set(),
    isEnding: false
  }
  running.set(test.findings, test)
  return test
}

export const end = (test: Test): void => void running.delete(test.findings)

export const isRunning = (test: Test | undefined): boolean => test !== undefined && running.has(test.findings)

/** Whether the process has any running `auditAll` or any audited client. Every read that may load calls this. */
export const isAnyActive = (): boolean => running.size > 0 || audited.size > 0

/** The test that a fiber belongs to. A server that was started in one test has none once that has ended. */
export const testOf = (auditing: Auditing | undefined): Test | undefined =>
  auditing?.findings && running.get(auditing.findings)

export const switchOn = (context: ClientContext): Audited => {
  const client = new Audited(context)
  audited.set(context, client)
  return client
}

export const switchOff = (context: ClientContext): void => void audited.delete(context)

export const auditedOf = (context: ClientContext): Audited | undefined => audited.get(context)

/** The running tests, leaving out each `auditAll` that has another nested in it. */
const innermost = (): ReadonlyArray<Test> => {
  const all = [...running.values()]
  return all.filter((test) => !all.some(({ outer }) => outer === test))
}

/** The audited clients that a test is known to use. If there are none, all those that no other test is known to use. */
export const clientsOf = (test: Test): ReadonlyArray<Audited> => {
  const all = [...audited.values()]
  const known = all.filter(({ context }) => test.clients.has(context))
  if (known.length > 0) return known
  return all.filter(({ context }) => !innermost().some(({ clients }) => clients.has(context)))
}

/** The running tests that may be using a client. */
export const using = (client: Audited): ReadonlyArray<Test> =>
  innermost().filter((test) => clientsOf(test).includes(client))

/** The tests that a finding fails. */
export const concerned = (client: Audited, auditing: Auditing | undefined): ReadonlyArray<Test> => {
  const own = testOf(auditing)
  if (own !== undefined) return [own]
  const users = using(client)
  return users.length > 0 ? users : innermost()
}

/** Gives findings to the tests concerned. If none runs, they are logged, since a server may swallow the defect. */
export const report = (
  client: Audited,
  auditing: Auditing | undefined,
  found: ReadonlyArray<Error>
): Effect.Effect<void> => {
  if (found.length === 0) return Effect.void
  const tests = concerned(client, auditing)
  for (const { findings } of tests) findings.push(...found)
  if (tests.length > 0) return Effect.void
  return Effect.forEach(found, ({ message }) => Redaction.withoutSpanEvent(Effect.logError(message)), { discard: true })
}

/** Records in all running tests that a fiber outside them has got a hit from a client that is not audited. */
export const recordUnauditedHit = (context: ClientContext): void => {
  for (const { missed } of running.values()) missed.add(context)
}
