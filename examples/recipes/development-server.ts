/**
 * A runtime for a development server that reloads. After a save, Vite runs your modules again in the same process,
 * and nothing closes the previous `ManagedRuntime` with its connections. So make the runtime in a module of its own,
 * which closes its predecessor.
 *
 * - Do not reuse the runtime, whose layers know nothing of your last change.
 * - Open pools in layers, so that they close with it. A request that runs during a reload can fail.
 * - If one process runs the module in several of Vite's environments, give each its own global.
 *
 * `import.meta.hot.dispose` is no substitute: `ssrLoadModule` lacks it, and the module runner does not call it for a
 * full reload. Tools that restart the process, such as `node --watch`, need none of this.
 */
import { ManagedRuntime } from "effect"
import { GhostDBLive } from "effect-ghostdb"

const Live = GhostDBLive("gdb.conf") // or import your own layer

export const runtime = ManagedRuntime.make(Live)

// A global outlives a reload. In production, there is nothing to close.
const kept = globalThis as { appRuntime?: typeof runtime }
const previous = kept.appRuntime
kept.appRuntime = runtime
await previous?.dispose()
