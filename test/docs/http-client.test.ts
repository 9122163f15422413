/** The example of a caching `HttpClient` stays within the limits of an API. */
import { readFileSync } from "node:fs"
import { expect } from "@effect/vitest"
import { Effect, Fiber, Layer } from "effect"
import { FetchHttpClient, HttpClient } from "effect/http"
import type { GhostDB } from "effect-ghostdb"
import { start } from "../cache/table-driven/scenes.ts"
import { all, settle } from "../support/cache.ts"
import { pass, test } from "../support/logged.ts"
import { write } from "./snippets.ts"

const source = "examples/http-client.ts"
const [client] = readFileSync(source, "utf8").split("// The rest tries")
const [written] = write("http-client", [{ source, code: `${client}\nexport { CachingClient }` }])
const { CachingClient }: { CachingClient: Layer.Layer<HttpClient.HttpClient, never, GhostDB> } = await import(
  written!.file
)

/** The client on a stub of `fetch`, whose requests stay `open` until the test answers them. */
const setUp = Effect.gen(function* () {
  const open: Array<(response: Response) => void> = []
  const stub = Layer.succeed(FetchHttpClient.Fetch, () => new Promise<Response>((resolve) => open.push(resolve)))
  const services = yield* Layer.build(Layer.provideMerge(CachingClient, stub))
  const get = (ids: ReadonlyArray<number>) =>
    start(Effect.forEach(ids, (id) => Effect.provide(HttpClient.get(`http://api.invalid/${id}`), services), all))
  const answer = (init: ResponseInit) =>
    Effect.andThen(
      Effect.sync(() => open.splice(0).forEach((resolve) => resolve(new Response("text", init)))),
      settle
    )
  return { answer, get, open }
})

test("reloads leave one of three requests to the misses", () =>
  Effect.gen(function* () {
    const { answer, get, open } = yield* setUp
    const first = yield* get([1, 2, 3])
    yield* Effect.all([answer({ headers: { "cache-control": "max-age=1" } }), Fiber.join(first), pass(1000)])
    yield* get([1, 2, 3])
    expect(open).toHaveLength(2)
    yield* get([4, 5, 6])
    expect(open).toHaveLength(3)
  }))

test("twenty callers share one 429", () =>
  Effect.gen(function* () {
    const { answer, get, open } = yield* setUp
    const callers = yield* get(Array(20).fill(1))
    expect(open).toHaveLength(1)
    yield* answer({ status: 429, headers: { "retry-after": "7" } })
    expect(open).toHaveLength(0)
    const heads = (yield* Fiber.join(callers)).map(({ headers, status }) => [status, headers["retry-after"]])
    expect(heads).toEqual(Array(20).fill([429, "7"]))
  }))

test("downloads that hang give their places up", () =>
  Effect.gen(function* () {
    const { get, open } = yield* setUp
    const hanging = yield* get([1, 2, 3])
    yield* Effect.andThen(get([4]), pass(10_000))
    expect(open).toHaveLength(4)
    expect((yield* Fiber.join(hanging)).map(({ status }) => status)).toEqual([504, 504, 504])
  }))
