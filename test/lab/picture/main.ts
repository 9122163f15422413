/**
 * Takes the README's pictures of `ghostdb ui`, light and dark: `npm run lab -- picture`. It needs Chromium, at
 * `$CHROMIUM` or /usr/bin/chromium. The page shows three nodes under the load of a small shop, whose stores miss for
 * different reasons. Run it on a quiet machine.
 */
import { execFileSync, spawn } from "node:child_process"
import { once } from "node:events"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import process from "node:process"
import { fileURLToPath } from "node:url"
import { Effect, Layer, Random, Schema } from "effect"
import { Client, GhostDB, NodeServer, SocketTransport, Stats } from "effect-ghostdb"
import { chromium } from "playwright-core"

const root = fileURLToPath(new URL("../../..", import.meta.url))
const built = join(root, "build", "picture")
const replicas = 500

/** Reads keys of which a few are popular. A load takes `millis`, and `valueOf` gives its value. The name is a tag too. */
const readers = (name: string, ttl: number, keys: number, millis: number, valueOf: Effect.Effect<number, string>) => {
  const store = GhostDB.store(name, Schema.Number, { ttl, tags: [name] })
  const read = Effect.flatMap(Random.next, (chance) =>
    store.getOrElse(String(Math.floor(keys * chance ** 4)), Effect.delay(valueOf, millis))
  )
  return Effect.forever(Effect.delay(Effect.ignore(read), 10))
}

const mostlyFailing = Effect.filterOrFail(
  Random.next,
  (chance) => chance < 0.1,
  () => "no answer"
)

const shop = Effect.all(
  [
    readers("products", 300, 400, 25, Effect.succeed(1)),
    readers("prices", 2, 60, 12, Random.next),
    readers("stock", 300, 40, 6, Effect.succeed(1)),
    Effect.forever(Effect.delay(GhostDB.expireTags(["stock"]), 700)),
    readers("shipping", 300, 150, 30, mostlyFailing)
  ],
  { concurrency: "unbounded" }
)

const main = Effect.gen(function* () {
  execFileSync(process.execPath, [join(root, "src", "build", "command.ts"), built])
  const browser = yield* Effect.acquireRelease(
    Effect.promise(() =>
      chromium.launch({
        executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
        args: ["--no-sandbox", "--disable-gpu", "--disable-background-networking", "--disable-component-update"]
      })
    ),
    (browser) => Effect.promise(() => browser.close())
  )
  const page = yield* Effect.promise(() => browser.newPage({ viewport: { width: 1280, height: 900 } }))
  page.setDefaultTimeout(120_000)

  const nodes = (yield* NodeServer.cluster({ nodes: 3, metricsInterval: "1 second" })).map(({ address }) => address)
  writeFileSync(join(built, "gdb.conf"), nodes.join("\n"))
  const ui = yield* Effect.acquireRelease(
    Effect.sync(() => spawn(process.execPath, ["main.js", "ui", "--replicas", String(replicas)], { cwd: built })),
    (ui) => Effect.sync(() => ui.kill())
  )
  const [address] = yield* Effect.promise(() => once(ui.stdout, "data"))
  yield* Effect.promise(() => page.goto(String(address).trim()))

  const client = Layer.provide(Client.layer({ nodes, replicas }), SocketTransport.layer)
  yield* Effect.forkScoped(Effect.provide(shop, Layer.provideMerge(Stats.layer({ interval: "1 second" }), client)))
  yield* Effect.sleep("1 minute")

  yield* Effect.promise(async () => {
    await page.reload()
    await page.locator("#stores-rows .reasons").nth(3).waitFor()
    await page.locator("#charts path[d^=M]").first().waitFor({ state: "attached" })
    // The picture ends above the ring's section, so that it fits on a screen.
    const ring = await page.locator("#ring-section").boundingBox()
    const clip = { x: 0, y: 0, width: 1280, height: ring?.y ?? 900 }
    for (const colorScheme of ["light", "dark"] as const) {
      await page.emulateMedia({ colorScheme })
      const path = join(root, ".github", `ui-${colorScheme}.png`)
      await page.screenshot({ path, clip, fullPage: true })
      console.log(path)
    }
  })
})

await Effect.runPromise(Effect.scoped(main))
