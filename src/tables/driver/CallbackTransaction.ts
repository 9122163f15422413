/**
 * Follows a transaction that a driver itself begins and ends around a callback, as `sql.begin` of postgres.js does. No
 * wrapper sees its `BEGIN` and `COMMIT`. Reads of the cache learn of it by an `OpenTransaction`, and its result is held
 * back until the cache is invalidated. A **load** computes a cached value, and logs its statements in a **recording**.
 */
import * as Fiber from "effect/Fiber"
import type { Writer } from "../../cache/transactions/Outboxes.ts"
import { shortLived } from "../../core/runtime/shortLived.ts"
import * as Callers from "../observe/Callers.ts"
import { Transaction } from "../observe/Recording.ts"
import * as Waits from "../observe/Waits.ts"
import { areReadOnly, stepsOf } from "./ConnectionWrites.ts"
import * as Observed from "./Observed.ts"
import { OpenTransaction } from "./OpenTransaction.ts"
import { blockedCallersOf, type PoolActivity } from "./PoolSender.ts"
import { directSender, type Sender, withCompletionHook } from "./Sender.ts"
import type { Standstill } from "./Standstill.ts"
import { TransactionWrites } from "./TransactionWrites.ts"

/** `begin` calls the driver. It must send the statements through `sender`, and run the user's body by `open.during`. */
export const inCallback = <A>(
  writer: Writer,
  deadlockDetector: Standstill,
  begin: (sender: Sender, open: OpenTransaction) => Promise<A>,
  activity?: PoolActivity
): Promise<A> => {
  const [writes, blockedCallers] = [TransactionWrites.fromNow(writer), activity && blockedCallersOf(activity)]
  const open = new OpenTransaction(writer, deadlockDetector)
  // A fiber may take the transaction out of its callback, and go on with it. So its code counts as inside from here on.
  if (Fiber.getCurrent() !== undefined) open.enter()
  const recordings = Callers.recordings()
  const slot = { transaction: new Transaction(recordings) }
  // A load is not cached if it waits for anything but the database. So its waits before and after the body are marked
  // as waits for the driver, which sends its own BEGIN and COMMIT then.
  let endWait = Waits.startDriverWait(recordings)
  open.onBody = shortLived((isRunning) => {
    endWait()
    if (!isRunning) endWait = Waits.startDriverWait(recordings)
  })
  const sender = directSender((statement) => {
    const steps = stepsOf(statement)
    const isRead = areReadOnly(writer, steps)
    open.onSent(statement)
    for (const step of steps) {
      if (step.control !== undefined) continue
      open.onStep(step.text)
      if (!isRead) writes.observe(step.text)
    }
    return Observed.onSent(writer, slot, statement, steps, (hasFailed) => void open.onAnswer(statement, hasFailed))
  })
  const ended = open.run(() => begin({ ...sender, transaction: writes }, open))
  return withCompletionHook(ended, (hasFailed) => {
    endWait()
    deadlockDetector.onProgress()
    open.end(!hasFailed)
    return writes.applied(hasFailed, blockedCallers)
  })
}
