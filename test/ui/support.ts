/** Chromium, `ghostdb ui` in a process of its own, and an operator at its page. */
import { assert } from "@effect/vitest"
import { Effect } from "effect"
import { type Browser, type BrowserContext, type BrowserContextOptions, chromium, type Page } from "playwright-core"
import { runHere, start } from "../cli/support.ts"
import { until } from "../support/until.ts"

export const chromiumProgram = process.env.CHROMIUM ?? "/usr/bin/chromium"

const flags =
  "--disable-gpu --disable-quic --no-first-run --disable-background-networking --disable-component-update --disable-sync"

export const launch = () => chromium.launch({ executablePath: chromiumProgram, headless: true, args: flags.split(" ") })

export const run = <A>(thunk: () => Promise<A>) => Effect.promise(thunk)

/** Starts the built command `main` as `ghostdb ui` for these servers, and returns its address. */
export const startUi = (main: string, nodes: ReadonlyArray<string>, ...args: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const all = [main, "ui", "--interval", "300ms", "--nodes", nodes.join(","), ...args]
    const running = yield* start(process.execPath, all, { input: "open" })
    yield* until("the address is there", () => running.stdout().endsWith("/\n"))
    return { running, url: running.stdout().trim() }
  })

/** Opens the page in a new tab, and waits until it shows its servers. `problems` collects the errors of its script. */
export const openTab = Effect.fnUntraced(function* (context: BrowserContext, url: string) {
  const page = yield* run(() => context.newPage())
  const problems: Array<string> = []
  page.on("pageerror", (error) => problems.push(error.message))
  page.on("console", (message) => {
    if (message.type() === "error") problems.push(message.text())
  })
  yield* run(() => page.goto(url))
  yield* run(() => page.waitForSelector("#nodes tbody tr, [data-servers=redis]"))
  return { page, problems, context }
})

/** Opens the page in a window of its own. */
export const openIn = Effect.fnUntraced(function* (browser: Browser, url: string, options: BrowserContextOptions = {}) {
  const context = yield* Effect.acquireRelease(
    run(() => browser.newContext({ viewport: { width: 1280, height: 1000 }, ...options })),
    (context) => run(() => context.close())
  )
  // The limit only catches hangs. It must outlast the 30 seconds for which an idle page does not ask for stores.
  context.setDefaultTimeout(90_000)
  return yield* openTab(context, url)
})

/** Uses the page's section for entries. `nodes` is the option `--nodes`, for comparisons with the command. */
export const operatorOf = (page: Page, nodes = "") => {
  const fill = (name: string, text: string) => run(() => page.getByRole("textbox", { name, exact: true }).fill(text))
  const click = (name: string) => run(() => page.getByRole("button", { name, exact: true }).click())
  const shown = run(async () => (await page.locator("#answer").innerText()).replace(/\s+/g, " ").trim())
  const answer = Effect.andThen(
    run(() => page.locator("#answer:not(:empty, :has([aria-busy]))").waitFor()),
    shown
  )
  /** Presses buttons in turn, and gives the answer. */
  const press = Effect.fnUntraced(function* (...names: ReadonlyArray<string>) {
    yield* run(() => page.evaluate("document.getElementById('answer').replaceChildren()"))
    yield* Effect.forEach(names, click)
    return yield* answer
  })
  const lookUp = (key: string) => Effect.andThen(fill("Key", key), press("Look up"))
  /** Looks a key up, and asserts that `ghostdb get` then gives `expected` too, which is undefined for a miss. */
  const lookUpAsGet = Effect.fnUntraced(function* (key: string, expected: unknown) {
    const text = yield* lookUp(key)
    const onPage = (yield* run(() => page.locator("#answer pre").allTextContents())).at(-1)
    const { code, stdout } = yield* runHere(["get", key, "--timeout", "1m", "--nodes", nodes])
    const parsed = (json: string | undefined) => (json ? JSON.parse(json) : undefined)
    const isMiss = expected === undefined
    assert.deepStrictEqual([parsed(onPage), parsed(stdout), code], [expected, expected, isMiss ? 1 : 0], text)
    assert.include(text, `${JSON.stringify(key)}: ${isMiss ? "Not found" : "Found"} on `)
    return text
  })
  return { answer, click, fill, lookUp, lookUpAsGet, press, shown }
}
