/**
 * The drivers that the application has wrapped in `Outbox.driver`, so that a layer can look for their connections. They
 * are held weakly, since a program may wrap one for each request.
 */
import { perProcess } from "../../core/model/perProcess.ts"
import type { Writer } from "./Outboxes.ts"

export const all = perProcess("Outbox/writers", () => new Set<WeakRef<Writer>>())

let collected: FinalizationRegistry<WeakRef<Writer>> | undefined

export const add = (writer: Writer): void => {
  // Workers with an old compatibility date have no weak references. Their layers then look for no connections.
  if (typeof FinalizationRegistry === "undefined") return
  const reference = new WeakRef(writer)
  collected ??= new FinalizationRegistry((one) => all.delete(one))
  collected.register(writer, reference)
  all.add(reference)
}

export const list = (): ReadonlyArray<Writer> => [...all].flatMap((reference) => reference.deref() ?? [])
