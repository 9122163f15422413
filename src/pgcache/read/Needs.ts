/** Tests that Node.js and Effect have what `PgCache` needs to tell callers apart. Otherwise nothing is cached. */
import * as Effect from "effect/Effect"
import * as ValueKinds from "../../cache/codec/ValueKinds.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import * as FeatureTests from "../../core/runtime/FeatureTests.ts"
import * as AsyncStorage from "../../tables/observe/AsyncStorage.ts"

/**
 * Whether a fiber keeps its own `AsyncLocalStorage` stores after a wait. Else it would get those of another caller who
 * has waited for the same query.
 */
const keepsStores = FeatureTests.once(() => {
  const storage = AsyncContext.ownStorage<true>()
  let goOn = () => {}
  const wait = Effect.callback<void>((resume) => {
    goOn = () => resume(Effect.void)
  })
  const fiber = storage?.run(true, () => Effect.runFork(Effect.map(wait, () => storage.getStore())))
  goOn()
  const exit = fiber?.pollUnsafe()
  return exit?._tag === "Success" && exit.value === true
})

const consequence = "PgCache cannot tell its callers apart, and caches nothing"

export const missing = (): FeatureTests.Missing | undefined => {
  if (!AsyncStorage.hook()) return { owner: "Node.js", member: "an AsyncLocalStorage that can be hooked", consequence }
  if (!ValueKinds.showsProxies()) return { owner: "Node.js", member: "util.types.isProxy", consequence }
  return keepsStores() ? undefined : { owner: "Effect", member: "the async context of a fiber", consequence }
}
