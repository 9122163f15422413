/** The page's answers while servers are down or slow, and while it is out of date. */
import { rmSync } from "node:fs"
import { afterAll, assert, beforeAll, describe } from "@effect/vitest"
import { Clock, Effect } from "effect"
import { GhostDB, NodeServer } from "effect-ghostdb"
import type { Browser, Page } from "playwright-core"
import { cliFor, cluster, evenFileOf, folder, keyOn, live } from "../cli/scene.ts"
import { build } from "../cli/support.ts"
import { isInstalled } from "../redis/programs.ts"
import * as Servers from "../redis/servers.ts"
import * as Clocks from "../support/Clocks.ts"
import { clientOf } from "../support/clients.ts"
import * as Link from "../support/Link.ts"
import { patient } from "../support/patient.ts"
import { launch, openIn, openTab, operatorOf, run, startUi } from "./support.ts"

let browser: Browser
let built: Awaited<ReturnType<typeof build>>

beforeAll(async () => {
  built = await build()
  browser = await launch()
})

afterAll(async () => {
  await browser.close()
  built.remove()
  rmSync(folder, { recursive: true })
})

/** Opens a page that may write, in a laptop's window. Its timeout is long, so that no live node looks dead. */
const visit = Effect.fnUntraced(function* (nodes: ReadonlyArray<string>, ...args: ReadonlyArray<string>) {
  const ui = yield* startUi(built.main, nodes, "--write", "--timeout", "1m", ...args)
  const opened = yield* openIn(browser, ui.url, { viewport: { width: 1280, height: 720 } })
  return { ...ui, ...opened, ...operatorOf(opened.page, nodes.join(",")) }
})

const see = (page: Page, text: string | RegExp) => run(() => page.getByText(text).waitFor())

/** Asserts that all of an element is in the window, and that nothing covers it. */
const assertInView = Effect.fnUntraced(function* (page: Page, selector: string) {
  const script = `(() => {
    const element = document.querySelector(${JSON.stringify(selector)})
    const { bottom, left, right, top } = element.getBoundingClientRect()
    return [[left + 2, top + 2], [right - 2, bottom - 2]].every(([x, y]) => element.contains(document.elementFromPoint(x, y)))
  })()`
  assert.isTrue(yield* run(() => page.evaluate(script)), `${selector} is in view`)
})

describe("with a key's node ended", () => {
  /** Three nodes, of which the first has ended, and has kept the value "old" of its key. */
  const outage = Effect.gen(function* () {
    const { addresses, servers } = yield* cluster()
    const [owner] = servers
    const file = evenFileOf(addresses)
    const { ghostdb } = cliFor(file)
    const key = keyOn(addresses, owner!.address)
    yield* ghostdb(["put", key, '"old"'])
    const visited = yield* visit([file])
    assert.notInclude(yield* visited.lookUpAsGet(key, "old"), "is down (")
    yield* owner!.stop
    yield* see(visited.page, "2 of 3 live")
    const isDown = `${owner!.address} is down (connection refused`
    return { ...visited, ghostdb, isDown, key, restart: owner!.start({ keep: true }) }
  })

  live("a lookup finds what was put meanwhile, and after the node's return never the old value", () =>
    Effect.gen(function* () {
      const { ghostdb, isDown, key, lookUpAsGet, problems, restart } = yield* outage
      yield* ghostdb(["put", key, '{"new":[1]}'])
      assert.include(yield* lookUpAsGet(key, { new: [1] }), isDown)
      yield* restart
      assert.notInclude(yield* lookUpAsGet(key, undefined), isDown)
      assert.deepStrictEqual(problems, [])
    })
  )

  live("a lookup, a put, a delete and a flush name the node, and say what that means", () =>
    Effect.gen(function* () {
      const { fill, isDown, key, lookUpAsGet, press, restart } = yield* outage
      const assertSays = (text: string, pattern: RegExp) => {
        assert.include(text, isDown)
        assert.match(text, pattern)
      }
      assertSays(yield* lookUpAsGet(key, undefined), /an earlier value is out of reach\./)
      assertSays(yield* press("Delete"), /: NOT_FOUND .* The owner drops its own value before it serves again\.$/)
      yield* fill("Value as JSON", "2")
      assertSays(yield* press("Put"), /: STORED .* When the owner returns, the key is a miss\.$/)
      yield* lookUpAsGet(key, 2)
      assertSays(yield* press("Flush all nodes", "Do it"), /^ERR_FLUSH .* drops its entries before it serves again\.$/)
      yield* restart
      yield* lookUpAsGet(key, undefined)
    })
  )
})

live("the hit rate is that of a named period, with one get for each ghostdb get and none for the page", () =>
  Effect.gen(function* () {
    // The nodes record their only row of metrics when the test sets their clock ahead.
    let ahead = 0
    const clock = Clocks.make({
      wall: () => Date.now() + ahead,
      monotonic: () => process.hrtime.bigint(),
      sleep: () => Effect.never
    })
    const hourly = cluster({ metricsInterval: "1h" })
    const { addresses, ghostdb, servers } = yield* Effect.provideService(hourly, Clock.Clock, clock)
    yield* Effect.gen(function* () {
      yield* GhostDB.put("there", 1)
      yield* Effect.forEach(Array.from({ length: 100 }), (_, at) => GhostDB.get(at < 75 ? "there" : `absent:${at}`))
    }).pipe(Effect.provide(clientOf(servers, patient)))
    for (let at = 0; at < 8; at++) yield* ghostdb(["get", at < 6 ? "there" : `absent:${at}`])
    const { lookUp, page } = yield* visit(addresses)
    yield* see(page, "add Stats.layer()")
    // The row's time is in the future, so a later poll of the stores would seem to be counted in it.
    yield* run(() => page.route("**/stores", (route) => route.abort()))
    for (const key of ["there", "absent", "absent"]) yield* lookUp(key)
    ahead = 3_600_000
    yield* see(page, "75.0 % of 108 gets found an entry since the nodes' start, reads of tags included")
    yield* see(page, "1 entry ·")
    yield* see(page, "Gets found: since the nodes' start")
  })
)

live("a late answer replaces no later one, but a write's is still shown", () =>
  Effect.gen(function* () {
    const [slow, quick] = yield* NodeServer.cluster({ nodes: 2 })
    const link = yield* Link.make(slow!.port)
    const nodes = [link.address, quick!.address]
    const [first, second] = [keyOn(nodes, link.address), keyOn(nodes, quick!.address)]
    const file = evenFileOf(nodes)
    const { ghostdb } = cliFor(file)
    yield* ghostdb(["put", first, '"first"'])
    yield* ghostdb(["put", second, '"second"'])
    const { answer, click, fill, lookUp, page, press, shown } = yield* visit([file])
    yield* lookUp(second)
    yield* link.freeze
    yield* fill("Key", first)
    yield* click("Look up")
    assert.strictEqual(yield* shown, `"${first}": Asking…`)
    yield* fill("Value as JSON", "1")
    yield* click("Put")
    yield* fill("Key", second)
    yield* click("Look up")
    yield* see(page, `"${second}": Found`)
    yield* link.thaw
    assert.match(yield* answer, new RegExp(`^"${second}": Found .* value "second" (?!.*first).* "${first}": STORED$`))
    assert.match(yield* press("Look up"), new RegExp(`^"${second}": Found (?!.*STORED)`))
  })
)

live("a second click on Delete leaves the removal in view, with the blanks of its key", () =>
  Effect.gen(function* () {
    const { addresses, ghostdb } = yield* cluster({ nodes: 1 })
    const { answer, fill, page } = yield* visit(addresses)
    const button = page.getByRole("button", { name: "Delete" })
    const twoClicks = async () => {
      await button.click()
      await page.getByText("REMOVED").waitFor()
      await button.click()
    }
    for (const [key, clicks] of [
      [" a   b", () => button.dblclick()],
      ["c  d ", twoClicks]
    ] as const) {
      yield* ghostdb(["put", key, "1"])
      yield* fill("Key", key)
      yield* run(clicks)
      yield* answer
      const lines = yield* run(() => page.locator("#answer p").allInnerTexts())
      assert.sameMembers(lines, [`"${key}": REMOVED`, `"${key}": NOT_FOUND`])
    }
  })
)

live("the first screen links to the field for keys, and says what an empty node's memory is", () =>
  Effect.gen(function* () {
    const { addresses } = yield* cluster()
    const { page } = yield* visit(addresses)
    yield* see(page, /hash table, which takes a twentieth of its limit/)
    for (const width of [360, 1280]) {
      yield* run(() => page.setViewportSize({ width, height: 720 }))
      yield* run(() => page.evaluate("scrollTo(0, 0)"))
      yield* assertInView(page, "header a")
      yield* run(() => page.getByRole("link", { name: "Look up a key" }).click())
      yield* assertInView(page, "input[name=key]:focus")
    }
  })
)

live("a lookup is answered with the page open in more tabs than a browser has connections", () =>
  Effect.gen(function* () {
    const { addresses, ghostdb } = yield* cluster({ nodes: 1 })
    yield* ghostdb(["put", "k", "1"])
    const { context, lookUpAsGet, url } = yield* visit(addresses, "--interval", "1s")
    yield* Effect.replicateEffect(openTab(context, url), 6)
    yield* lookUpAsGet("k", 1)
  })
)

live("an answer is in view, and a long key wraps, also below the warning that programs use another ring", () =>
  Effect.gen(function* () {
    const { addresses, ghostdb, servers } = yield* cluster()
    const key = "long".repeat(60)
    yield* ghostdb(["put", key, '{"a":1,"b":2}'])
    const { fill, lookUp, page, press } = yield* visit(addresses)
    yield* see(page, "add Stats.layer()")
    yield* see(page, "The busiest node gets")
    yield* lookUp(key)
    yield* assertInView(page, "#answer > div")
    assert.isFalse(yield* run(() => page.locator("#other-ring").isVisible()))

    yield* Effect.provide(GhostDB.get("k"), clientOf(servers, { ...patient, replicas: 40 }))
    yield* see(page, /may ask the wrong node .* another ring.* replicas is 1 here, and 40 there/)
    yield* fill("Tag", "t")
    for (const width of [1280, 390]) {
      yield* run(() => page.setViewportSize({ width, height: 720 }))
      assert.match(yield* press("Expire", "Do it"), /UNCONFIRMED .* programs with another ring/)
      yield* assertInView(page, "#answer > div")
      yield* lookUp(key)
      yield* assertInView(page, "#answer p")
      yield* assertInView(page, "#other-ring")
      assert.isTrue(yield* run(() => page.evaluate("document.documentElement.scrollWidth <= innerWidth")))
    }
  })
)

live("the page says that ui has ended, also when another one has taken its port", () =>
  Effect.gen(function* () {
    const { addresses } = yield* cluster({ nodes: 1 })
    const listen = ["--listen", String(yield* Servers.freePort)]
    const { lookUp, page, running } = yield* visit(addresses, ...listen)
    yield* lookUp("k")
    running.child.kill("SIGINT")
    yield* running.ended
    yield* run(() => page.locator("#ended").waitFor())
    assert.strictEqual(yield* run(() => page.title()), "ended · GhostDB")
    assert.strictEqual(yield* lookUp("k"), '"k": ghostdb ui has ended, or does not answer')
    yield* assertInView(page, "#ended")
    yield* startUi(built.main, addresses, ...listen)
    assert.strictEqual(yield* lookUp("l"), '"l": ghostdb ui has ended, or does not answer')
    yield* see(page, "The data below is out of date")
  })
)

describe.skipIf(!isInstalled)("on a Redis Cluster", () => {
  live("lookups are those of ghostdb get, and each answer names a master that is down", () =>
    Effect.gen(function* () {
      const { servers } = yield* Servers.masters([8191, 16383])
      const urls = servers.map(Servers.urlOf)
      const { ghostdb } = cliFor(urls.join(","))
      const { lookUp, lookUpAsGet, page, press } = yield* visit(urls)
      // The braces choose the slots 3300 and 15495.
      const keys = ["{b}", "{a}"]
      for (const [at, key] of keys.entries()) {
        yield* ghostdb(["put", key, `[${at}]`])
        assert.include(yield* lookUpAsGet(key, [at]), `Found on ${urls[at]} `)
      }
      yield* lookUpAsGet("absent", undefined)
      yield* Servers.kill(servers[1]!)
      yield* see(page, `Redis does not answer at ${urls[1]}`)
      const failed = `"{a}": no Redis server served the command: ${urls[1]} `
      assert.match(yield* lookUp("{a}"), new RegExp(`^${RegExp.escape(failed)}.* unknown what the key holds\\.$`))
      assert.match(yield* press("Delete"), new RegExp(`^${RegExp.escape(failed)}.* The change is not confirmed`))
      assert.include(yield* lookUp("{b}"), `Found on ${urls[0]} `)
      assert.include(yield* press("Flush the prefix", "Do it"), `ERR_FLUSH ${urls[1]} is down. A server that is down`)
      assert.notMatch(yield* run(() => page.locator("body").innerText()), /node/i)
    })
  )
})
