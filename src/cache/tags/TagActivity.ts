/**
 * Tells the outbox of the two uses of tags that can leave old values behind while a client has an outdated list of
 * nodes. An expiry then misses the version on the tag's new node. And a load that inherits a tag can make its entry of
 * an old value, while its record keeps the new node's version from the entry that it replaces.
 */
import type { ClientContext } from "../../core/backend/ClientContext.js"
import { perOwner } from "../../core/model/perProcess.js"

export type Listener = (tagKeys: ReadonlyArray<string>) => void

export const listenersOf: (context: ClientContext) => Set<Listener> = /* @__PURE__ */ perOwner(
  "TagActivity/1",
  () => new Set()
)

export const report = (context: ClientContext, tagKeys: ReadonlyArray<string>): void => {
  for (const tell of listenersOf(context)) tell(tagKeys)
}
