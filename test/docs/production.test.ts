/** What the documents, the examples and the doc comments teach is fit to be pasted into a service. */
import { readdirSync, readFileSync } from "node:fs"
import { join } from "node:path"
import { expect, it } from "@effect/vitest"
import { published, root, snippets } from "./snippets.ts"

const examples = readdirSync(join(root, "examples"), { recursive: true, encoding: "utf8" })
  .filter((file) => file.endsWith(".ts"))
  .map((file) => join("examples", file))

const texts = [
  ...[...published(), ...examples].map((source) => ({ source, code: readFileSync(join(root, source), "utf8") })),
  ...snippets.comments()
]

const occurrences = (pattern: RegExp) =>
  texts.flatMap(({ code, source }) => [...code.matchAll(pattern)].map(([text]) => ({ source, text })))

it("each near cache has a limit in bytes", () => {
  const caches = occurrences(/NearCache\.(?:layer|make)\([^}]*/g)
  expect(caches).not.toEqual([])
  expect(caches.filter(({ text }) => !text.includes("maxBytes"))).toEqual([])
})

// `tables/driver/set-ups.test.ts` drops the connections of the outbox's pool, and those of Effect SQL and postgres.js.
it("only the two set-ups make a pool of pg, and each listens to its errors", () => {
  // Drizzle and Prisma make a pool themselves unless they are given one.
  const pools = occurrences(
    /new (?:pg\.Client|(?:pg\.)?Pool)\(|(?:= drizzle|new PrismaPg)\((?!\{ client|Outbox|pool\))/g
  )
  const pages = ["examples/guide/outbox.md", "examples/guide/with-postgresql.md"]
  expect(pools).toEqual(pages.map((source) => ({ source, text: "new pg.Pool(" })))
  expect(occurrences(/^function discard.*?pool\.end\(\)\)$/gms)).toHaveLength(1)
  expect(occurrences(/\.on\("error", \(error\)/g).map(({ source }) => source)).toEqual(expect.arrayContaining(pages))
})
