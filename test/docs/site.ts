/**
 * Checks the site that `npm run docs` has built: every link and anchor has a target, and the reference has its examples.
 * In Chromium, users' searches lead to the right pages, and the guide fits a phone. With a folder as its argument, it
 * saves screenshots of both themes and of a phone there.
 */
import { existsSync, readdirSync, readFileSync } from "node:fs"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { extname, join } from "node:path"
import { inflateSync } from "node:zlib"
import { chromium } from "playwright-core"
import { root } from "./snippets.ts"

/** What users ask, and the address that must be among the first results. */
const searches = {
  drizzle: "guide/with-postgresql.html",
  stale: "guide/stale-values.html",
  "redis sentinel": "guide/redis.html",
  "old value after a write": "guide/errors.html#i-read-an-old-value-after-a-write",
  "remove triggers": "guide/outbox.html#remove-the-outbox-and-its-triggers",
  partition: "guide/outbox.html",
  mysql: "guide/invalidation.html#mysql-sqlite-and-other-databases",
  "getting started": "guide/stores.html",
  "invalidate by tag": "guide/invalidation.html",
  "postgres triggers setup": "guide/with-postgresql.html",
  "test layer": "guide/testing.html",
  "stale data after update": "guide/errors.html#i-read-an-old-value-after-a-write",
  "rate limit per tenant": "guide/adapters.html#rate-limits",
  "redis setup": "guide/redis.html",
  "gdb.conf": "guide/running-nodes.html#connect-your-program",
  "postgres triggers migration": "guide/pgcache.html",
  "invalidate multiple keys": "guide/invalidation.html",
  "mock cache in tests": "guide/testing.html",
  "hit rate metrics": "guide/monitoring.html",
  "health check": "guide/monitoring.html#health-checks",
  "negative caching": "guide/stores.html#negative-caching",
  "disable cache": "guide/client.html#disable-the-cache",
  pgbouncer: "guide/outbox.html#pgbouncer",
  "slow writes": "guide/outbox.html#slow-writes",
  supabase: "guide/outbox.html#pgbouncer",
  "read replica": "guide/outbox.html",
  "cache warming": "guide/stores.html",
  "many to many": "guide/outbox.html#joins-many-to-many-and-pagination",
  pagination: "guide/outbox.html#joins-many-to-many-and-pagination",
  "retry backoff": "guide/client.html#retry-with-a-schedule",
  logging: "guide/monitoring.html#tracing-and-logging",
  "tls authentication": "guide/running-nodes.html#authentication-and-tls",
  ttl: "guide/stores.html#choose-a-ttl",
  "row level security": "guide/tenants.html#row-level-security",
  "drizzle relational query": "guide/with-postgresql.html#drizzles-relational-queries",
  "why is my value stale": "guide/stale-values.html",
  "uuid primary key": "guide/pgcache.html#integer-uuid-and-text-keys",
  "cache not found 404": "guide/stores.html#negative-caching",
  "clear all cache": "guide/invalidation.html#clear-all-of-the-cache",
  "max value size": "guide/keys-and-values.html#max-value-size",
  "bulk import": "guide/outbox.html#slow-writes-and-bulk-imports",
  "sliding expiration": "guide/stores.html#sliding-expiration",
  "staging preview": "guide/outbox.html#several-caches-or-databases",
  "cache always misses": "guide/errors.html#the-cache-always-misses",
  "bypass cache for one request": "guide/client.html#bypass-the-cache-for-one-request",
  "composite key multiple arguments": "guide/keys-and-values.html#composite-keys",
  "connection pool exhausted": "guide/outbox.html#if-the-connection-pool-is-exhausted",
  "soft delete": "guide/pgcache.html#ignored-columns",
  "429 too many requests": "guide/stale-values.html#limit-the-reloads",
  "neon serverless postgres": "guide/pgcache.html#pgbouncer-neon",
  "without redis": "guide/client.html#without-a-server",
  uninstall: "guide/pgcache.html#uninstall",
  "uninstall outbox": "guide/outbox.html#remove-the-outbox-and-its-triggers",
  NoMoreServers: "guide/errors.html",
  'Error: Dynamic require of "events" is not supported': "guide/errors.html#dynamic-require-of-events",
  "GhostDB has another ring than other clients": "guide/errors.html#another-program-misses-my-entries"
}
const firstResults = 3

const site = join(root, "build/docs")
/** GitHub Pages serves a site below the repository's name, so a link that leaves this path is broken. */
const base = "/effect-ghostdb/"
const text = (file: string) => readFileSync(join(site, file), "utf8")
const fileAt = ({ pathname }: URL) => decodeURIComponent(pathname.slice(base.length)) || "index.html"
const exists = (url: URL) => url.pathname.startsWith(base) && existsSync(join(site, fileAt(url)))
const valuesOf = (html: string, attribute: string) =>
  [...html.matchAll(new RegExp(`<[^<>]* (?:${attribute})="([^"]*)"`, "g"))].map(([, value = ""]) => value)

/** The addresses in the menu or in the search's index, which TypeDoc stores as compressed JSON. */
const addressesIn = (script: string) => {
  const json = inflateSync(Buffer.from(text(script).split('"')[1] ?? "", "base64")).toString()
  return [...json.matchAll(/"(?:path|url)":"(.*?)"/g)].map(([, address = ""]) => address)
}

const pages = readdirSync(site, { recursive: true, encoding: "utf8" }).filter((file) => file.endsWith(".html"))
const anchors = new Map(pages.map((page) => [page, new Set(valuesOf(text(page), "id"))]))
const links = [
  ...pages.flatMap((page) => valuesOf(text(page), "href|src|srcset").map((link) => ({ page, link }))),
  ...["assets/navigation.js", "assets/search.js"].flatMap(addressesIn).map((link) => ({ page: "index.html", link }))
].filter(({ link }) => !/^(https?:|#icon-)/.test(link))

const problems = links.flatMap(({ link, page }) => {
  const url = new URL(link, `http://site${base}${page}`)
  const anchor = decodeURIComponent(url.hash.slice(1))
  const hasAnchor = anchor === "" || (anchors.get(fileAt(url))?.has(anchor) ?? true)
  return exists(url) && hasAnchor ? [] : `${page}: ${link} has no target`
})

/** The text of a member's entry on the page of the class `GhostDB`. */
const entryOf = (name: string) => {
  const [, entry = ""] = text("classes/GhostDB.GhostDB.html").split(` id="${name}">`)
  return entry.slice(0, entry.indexOf("</section>")).replace(/<.*?>/g, "")
}
if (!/effect-ghostdb.*Schema\.Tuple\(\[/s.test(entryOf("memoize"))) problems.push("memoize has no example")
if (!/Most programs need only.*?GhostDB\.GhostDB\.html/s.test(text("modules/effect-ghostdb.html")))
  problems.push("the reference does not begin with GhostDB")
if (!/Example.*store&lt;/s.test(entryOf("store").split("Type Parameters")[0] ?? ""))
  problems.push("store has no example before its signature")

const types: Readonly<Record<string, string>> = {
  ".html": "text/html",
  ".css": "text/css",
  ".js": "text/javascript",
  ".svg": "image/svg+xml"
}
const server = createServer((request, response) => {
  const url = new URL(request.url ?? "", "http://site")
  if (!exists(url)) return response.writeHead(404).end()
  response.setHeader("content-type", types[extname(fileAt(url))] ?? "application/octet-stream")
  return response.end(readFileSync(join(site, fileAt(url))))
})
await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve))
const home = `http://127.0.0.1:${(server.address() as AddressInfo).port}${base}`

const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
  args: ["--disable-gpu", "--disable-background-networking"]
})
try {
  const tab = await browser.newPage({ viewport: { width: 1400, height: 900 } })
  tab.setDefaultTimeout(120_000)
  tab.on("pageerror", (error) => problems.push(`${tab.url()}: ${error.message}`))
  await tab.goto(home)
  await tab.click("#tsd-search-trigger")
  const results = tab.locator("#tsd-search-results a")
  for (const [words, expected] of Object.entries(searches)) {
    await tab.fill("#tsd-search-input", "")
    await results.first().waitFor({ state: "detached" })
    await tab.fill("#tsd-search-input", words)
    await results.first().waitFor()
    const addresses = await Promise.all((await results.all()).map((result) => result.getAttribute("href")))
    const found = addresses.slice(0, firstResults)
    console.log(`${words}\n  ${found.join("\n  ")}`)
    if (!found.some((address) => address?.includes(expected))) problems.push(`"${words}" does not find ${expected}`)
  }

  const [folder] = process.argv.slice(2)
  const phone = await browser.newPage({ viewport: { width: 390, height: 844 } })
  for (const page of pages.filter((page) => /^(index|guide\/|classes\/GhostDB\.GhostDB\.)/.test(page))) {
    await phone.goto(`${home}${page}`)
    await phone.locator(".col-content").waitFor()
    const width = await phone.evaluate<number>("document.documentElement.scrollWidth")
    if (width > 390) problems.push(`${page} is ${width} pixels wide on a phone of 390`)
    if (folder !== undefined && /^(index|guide\/options)/.test(page))
      await phone.screenshot({ path: join(folder, `${page.replace(/\W/g, "-")}-phone.png`), fullPage: true })
  }

  if (folder !== undefined) {
    await tab.screenshot({ path: join(folder, "search.png") })
    for (const page of ["index", "guide/options", "guide/with-postgresql", "modules/Redis"]) {
      await tab.goto(`${home}${page}.html`)
      await tab.locator("#tsd-nav-container summary").first().waitFor()
      for (const colorScheme of ["light", "dark"] as const) {
        await tab.emulateMedia({ colorScheme })
        await tab.screenshot({ path: join(folder, `${page.replace("/", "-")}-${colorScheme}.png`) })
      }
    }
  }
} finally {
  await browser.close()
  server.close()
}

for (const problem of new Set(problems)) console.error(problem)
console.log(`${pages.length} pages, ${links.length} links, ${problems.length} problems`)
process.exitCode = links.length > 0 && problems.length === 0 ? 0 : 1
