/** Tests the codemod on snippets. `npm run test:effect4` checks that the whole package compiles and passes its tests. */
import { describe, expect, it } from "@effect/vitest"
import { rewrite } from "../../../src/build/effect4/codemod/Rewrite.js"
import type { Surface } from "../../../src/build/effect4/codemod/Surface.js"

const exports: Readonly<Record<string, string>> = {
  "effect/Config": "Array Int Literals String",
  "effect/Clock": "Clock monotonicTimeNanos",
  "effect/Context": "Service Reference",
  "effect/Deferred": "make makeUnsafe Deferred",
  "effect/Effect":
    "Effect Success andThen callback catch fail flatMap forEach fork forkChild gen map result succeed timeoutOrElse withSpan",
  "effect/Fiber": "await interrupt",
  "effect/Option": "Option none some",
  "effect/Random": "nextIntBetween",
  "effect/PlatformError": "systemError",
  "effect/Queue": "Queue clear offerUnsafe",
  "effect/Request": "TaggedClass",
  "effect/Result": "Result Success Failure fail succeed isFailure match",
  "effect/Schema": "Codec Literals Option Schema SchemaError String Struct Union decodeTo",
  "effect/Stream": "switchMap flatMap succeed",
  "effect/http/HttpClient": "HttpClient",
  "effect/http-api/HttpApiEndpoint": "get put"
}

const surface: Surface = {
  exportsOf: (module) => (module in exports ? new Set(exports[module]?.split(" ")) : undefined)
}

const rewritten = (code: string) => {
  const { problems, text } = rewrite("src/cache/A.ts", code, surface)
  expect(problems).toEqual([])
  return text
}

const problemsOf = (code: string) =>
  rewrite("src/cache/A.ts", code, surface).problems.map(({ file, line, message }) => `${file}:${line}: ${message}`)

describe("names", () => {
  it("members and types are renamed only if they belong to a namespace", () => {
    expect(
      rewritten(`import * as Effect from "effect/Effect"
const async = 1
export const a: Effect.Effect<number> = Effect.async<number>((resume) => resume(Effect.succeed(async)))
export type A = Effect.Effect.Success<typeof a>
`)
    ).toBe(`import * as Effect from "effect/Effect"
const async = 1
export const a: Effect.Effect<number> = Effect.callback<number>((resume) => resume(Effect.succeed(async)))
export type A = Effect.Success<typeof a>
`)
  })

  it("a moved member adds the import of its module, and unused imports are removed", () => {
    expect(
      rewritten(`import * as Effect from "effect/Effect"
export const clock = Effect.clock
`)
    ).toBe(`import * as Clock from "effect/Clock"
export const clock = Clock.Clock
`)
  })

  it("durations are measured by the monotonic clock, as in Effect 3", () => {
    expect(
      rewritten(`import * as Clock from "effect/Clock"
export const now = Clock.currentTimeNanos
export const of = (clock: Clock.Clock) => [clock.unsafeCurrentTimeNanos(), clock.unsafeCurrentTimeMillis()]
`)
    ).toBe(`import * as Clock from "effect/Clock"
export const now = Clock.monotonicTimeNanos
export const of = (clock: Clock.Clock) => [clock.monotonicTimeNanosUnsafe(), clock.currentTimeMillisUnsafe()]
`)
  })

  it("the upper bound of a random number is excluded, as in Effect 3", () => {
    expect(
      rewritten(`import * as Random from "effect/Random"
export const index = Random.nextIntBetween(0, 5)
`)
    ).toBe(`import * as Random from "effect/Random"
export const index = Random.nextIntBetween(0, 5, { halfOpen: true })
`)
  })

  it("a queue is drained without waiting for a message, as in Effect 3", () => {
    expect(
      rewritten(`import * as Queue from "effect/Queue"
export const rest = (queue: Queue.Queue<number>) => Queue.takeAll(queue)
`)
    ).toBe(`import * as Queue from "effect/Queue"
export const rest = (queue: Queue.Queue<number>) => Queue.clear(queue)
`)
  })

  it("an array of a configuration has the schema of its members, and literals are a list", () => {
    expect(
      rewritten(`import * as Config from "effect/Config"
export const all = [Config.array(Config.string(), "NODES"), Config.literal("http", "https")("PROTOCOL")]
`)
    ).toBe(`import * as Config from "effect/Config"
import * as Schema from "effect/Schema"
export const all = [Config.Array(Schema.String, "NODES"), Config.Literals(["http", "https"], "PROTOCOL")]
`)
    expect(
      problemsOf(`import * as Config from "effect/Config"\nexport const a = Config.array(Config.integer())\n`)
    ).toEqual(["src/cache/A.ts:2: no rule for an array of these"])
  })

  it("errors of a file system, and a schema that stays as it is", () => {
    expect(
      rewritten(`import { SystemError } from "@effect/platform/Error"
import * as Schema from "effect/Schema"
export const error = new SystemError({ reason: "NotFound", module: "FileSystem", method: "watch" })
export const Maybe = Schema.Option(Schema.String)
`)
    ).toBe(`import * as Schema from "effect/Schema"
import * as PlatformError from "effect/PlatformError"
export const error = PlatformError.systemError({ _tag: "NotFound", module: "FileSystem", method: "watch" })
export const Maybe = Schema.Option(Schema.String)
`)
  })

  it("an Either that is read by its tag, in a file without the module", () => {
    expect(rewritten(`export const a = answer?._tag === "Right" && answer.right\n`).trim()).toBe(
      `export const a = answer?._tag === "Success" && answer.success`
    )
  })

  it("a module used only for its types is imported as a type", () => {
    expect(
      rewritten(`import type { ParseError } from "effect/ParseResult"
export type Errors = ParseError | undefined
`)
    ).toBe(`import type * as Schema from "effect/Schema"
export type Errors = Schema.SchemaError | undefined
`)
  })

  it("namespaces are imported from the barrel that exports them", () => {
    expect(
      rewritten(`import { HttpClient } from "@effect/platform"
import { Effect, Either } from "effect"
export const a = Effect.either(Effect.map(HttpClient.HttpClient, Either.right))
`)
    ).toBe(`import { HttpClient } from "effect/http"
import { Effect, Result } from "effect"
export const a = Effect.result(Effect.map(HttpClient.HttpClient, Result.succeed))
`)
  })

  it("an Either is a Result: its members, tags and options too", () => {
    expect(
      rewritten(`import * as Either from "effect/Either"
export const a = (e: Either.Either<number, string>) =>
  Either.isLeft(e) ? e.left : Either.match(e, { onLeft: String, onRight: String }) + e.right + (e._tag === "Right")
`)
    ).toBe(`import * as Result from "effect/Result"
export const a = (e: Result.Result<number, string>) =>
  Result.isFailure(e) ? e.failure : Result.match(e, { onFailure: String, onSuccess: String }) + e.success + (e._tag === "Success")
`)
  })
})

describe("calls of another shape", () => {
  it.each([
    [`class A extends Context.Tag("A")<A, number>() {}`, `class A extends Context.Service<A, number>()("A") {}`],
    [`Deferred.unsafeMake<void>(FiberId.none)`, `Deferred.makeUnsafe<void>()`],
    [
      `Schema.Union(Schema.String, Schema.Literal("a", "b"))`,
      `Schema.Union([Schema.String, Schema.Literals(["a", "b"])])`
    ],
    [
      `Effect.timeoutFail(Effect.succeed(1), { duration: 5, onTimeout: () => "late" })`,
      `Effect.timeoutOrElse(Effect.succeed(1), { duration: 5, orElse: () => Effect.fail("late") })`
    ],
    [`Stream.flatMap(Stream.void, f, { switch: true })`, `Stream.switchMap(Stream.succeed(undefined), f)`],
    [`queue.unsafeOffer(event)`, `Queue.offerUnsafe(queue, event)`],
    [
      `Effect.withSpan(f, "a", { captureStackTrace: false, kind: "client" })`,
      `Effect.withSpan(f, "a", { kind: "client" })`
    ],
    [
      `class A extends Request.TaggedClass("A")<string, never, { readonly id: number }> {}`,
      `class A extends Request.TaggedClass("A")<{ readonly id: number }, string, never> {}`
    ],
    [`type A = Context.Tag.Service<Tag>`, `type A = Context.Service.Shape<typeof Tag>`],
    [`Effect.forEach(ids, f, { batching: true })`, `Effect.forEach(ids, f, { concurrency: "unbounded" })`],
    [`lines.push(logLevel.label)`, `lines.push(logLevel.toUpperCase())`],
    [`function* f() { yield* Fiber.interrupt(a) }`, `function* f() { yield* Fiber.interrupt(a) }`],
    [
      `function* f() { return yield* Fiber.interrupt(a) }`,
      `function* f() { return yield* Effect.andThen(Fiber.interrupt(a), Fiber.await(a)) }`
    ],
    [
      `Fiber.interrupt(fibers.pop())`,
      `Effect.flatMap(Effect.succeed(fibers.pop()), (fiber) => Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber)))`
    ]
  ])("%s", (before, after) => {
    const modules = ["Context", "Deferred", "Effect", "Fiber", "FiberId", "Request", "Schema", "Stream"]
    const imports = modules.map((module) => `import * as ${module} from "effect/${module}"`).join("\n")
    expect(rewritten(`${imports}\n${before}\n`).split("\n").slice(-2)).toEqual([after, ""])
  })

  it("nested in each other", () => {
    expect(
      rewritten(`import * as Effect from "effect/Effect"
Effect.timeoutFail(Effect.catchAll(f, () => Effect.fork(g)), { duration: 1, onTimeout })
`)
    ).toContain(
      "Effect.timeoutOrElse(Effect.catch(f, () => Effect.forkChild(g)), { duration: 1, orElse: () => Effect.fail((onTimeout)()) })"
    )
  })
})

describe("an HttpApi", () => {
  const imports = `import { HttpApiEndpoint } from "@effect/platform"\n`

  it("has the methods of an endpoint as its options", () => {
    const chain = `HttpApiEndpoint.get("a", "/:id").setPath(P).addSuccess(A).addError(E, { status: 404 })`
    expect(rewritten(`${imports}${chain}\n`)).toBe(`import { HttpApiEndpoint, HttpApiSchema } from "effect/http-api"
HttpApiEndpoint.get("a", "/:id", {
  params: P,
  success: A,
  error: E.pipe(HttpApiSchema.status(404))
})
`)
  })

  it("renames the parts of a request in handlers, and nowhere else", () => {
    const code = `all.handle("a", ({ path, urlParams: { id }, payload }) => f(({ path }) => path))\n`
    expect(rewritten(`${imports}${code}`)).toContain(
      `all.handle("a", ({ params: path, query: { id }, payload }) => f(({ path }) => path))`
    )
  })

  it.each([
    [".setHeaders(H)", "no rule for an endpoint's setHeaders"],
    [".addError(E).addError(F)", "no rule for a second addError"],
    [`.addError(E, { title: "E" })`, "no rule for other annotations than a status"]
  ])("with %s is a problem", (methods, message) => {
    expect(problemsOf(`${imports}HttpApiEndpoint.put("a", "/")${methods}`)).toEqual([`src/cache/A.ts:2: ${message}`])
  })
})

describe("code without a rule", () => {
  it.each([
    ["a member that is gone", "\nEffect.whenever(1)", "no rule for Effect.whenever, which Effect 4 does not have"],
    [
      "a member that is not called",
      "\nconst f = Effect.timeoutFail",
      "no rule for Effect.timeoutFail outside of a call"
    ],
    ["options that are not written there", "\nEffect.timeoutFail(a, options)", "options that cannot be read"]
  ])("%s is a problem with its file and line", (_, code, message) => {
    expect(problemsOf(`import * as Effect from "effect/Effect"\n${code}`)).toEqual([`src/cache/A.ts:3: ${message}`])
  })
})

describe("comments", () => {
  it("the one at the top of a file stays there, also above an import that is not rewritten", () => {
    const code = `/** A. */\nimport "node:fs"\nimport * as Effect from "effect/Effect"\n\nEffect.succeed(1)\n`
    expect(rewritten(code)).toBe(code)
  })

  it("examples in comments are rewritten like modules", () => {
    expect(
      rewritten(`/**
 * A.
 *
 * @example
 * import { Effect } from "effect"
 *
 * const a = Effect.async(f)
 */
export const a = 1
`)
    ).toContain(` * const a = Effect.callback(f)`)
  })
})
