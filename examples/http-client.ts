/**
 * An `HttpClient` that caches the responses to `GET` requests by their `Cache-Control`, and shares them among your
 * processes unless they are private. It serves a stale response while the web server is down, and removes one after
 * a 404. Its load is a function of the previous value, by which it sends the ETag.
 *
 * Each process runs three downloads at once, of which `maxReloads` keeps one for misses. For several APIs, give each
 * its own store and semaphore. A download becomes a 504 after ten seconds, and callers who share a refused one get
 * its status and `Retry-After` without a body.
 *
 * - All headers of a request are part of its key, so add credentials on top of the caching client. A header such as
 *   a request id prevents all hits.
 * - While two responses are being reloaded, other expired ones are served for up to `staleFor`.
 * - A cacheable body is read into memory in full, and other bodies do not count towards the three downloads.
 * - A redirect is cached for as long as its target, so use another client for URLs such as `/latest`.
 * - It is not a complete HTTP cache. It ignores `Expires`, `s-maxage`, `must-revalidate`, and a request's `Cache-
 *   Control`. It does not update `Age`, and a `POST` invalidates nothing.
 */
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { Console, Data, Effect, Layer, Option, Redacted, Schema, Semaphore } from "effect"
import { FetchHttpClient, HttpClient, HttpClientRequest, HttpClientResponse } from "effect/http"
import { GhostDB, GhostDBTest } from "effect-ghostdb"

const Reply = Schema.Struct({
  status: Schema.Number,
  headers: Schema.Record(Schema.String, Schema.String),
  body: Schema.Uint8ArrayFromBase64
})
type Reply = typeof Reply.Type

/** A TTL of 0 stores nothing. It also removes the stale response, as it should after a 404. */
const secondsToKeep = ({ headers, status }: Reply) => {
  const rules = headers["cache-control"] ?? ""
  if (status !== 200 || /private|no-store|no-cache/i.test(rules)) return 0
  if ("set-cookie" in headers || headers.vary === "*") return 0
  const maxAge = Number(/max-age=(\d+)/i.exec(rules)?.[1] ?? 0)
  return Math.max(maxAge - (Number(headers.age) || 0), 0)
}

const replies = GhostDB.store("http", Reply, {
  key: Schema.Redacted(Schema.String), // The key is hashed, since headers can hold secrets.
  ttl: secondsToKeep,
  staleFor: "1 day", // An expired response is kept for its ETag, and is served while the web server is down.
  timeout: { soft: "5 seconds" }, // Callers take the stale one when its reload has run this long.
  maxReloads: 2 // This leaves one of the three downloads to the misses.
})

/** Fails the load on a status such as 503, so that the stale response stays cached. */
class Unavailable extends Data.TaggedError("Unavailable")<{ message: string; head: ResponseInit }> {}

const onTimeout = () => new Unavailable({ message: "no answer in time", head: { status: 504 } })

const makeClient = Effect.gen(function* () {
  const client = yield* HttpClient.HttpClient
  const cache = yield* replies.bound
  // A reload outlives its caller, so the limit on requests is inside the load.
  const downloads = yield* Semaphore.make(3)
  const inTurn = <A, E>(download: Effect.Effect<A, E>) =>
    download.pipe(
      Effect.timeoutOrElse({ duration: "10 seconds", orElse: () => Effect.fail(onTimeout()) }),
      downloads.withPermits(1)
    )

  const get = Effect.fnUntraced(function* (request: HttpClientRequest.HttpClientRequest) {
    let own: HttpClientResponse.HttpClientResponse | undefined
    const respond = (response: Response) => Effect.succeed(HttpClientResponse.fromWeb(request, response))

    // In place of an effect, `getOrElse` takes a function that receives the previous value.
    const download = Effect.fnUntraced(function* (previous: Option.Option<Reply>) {
      const old = Option.getOrUndefined(previous)
      const etag = old?.headers.etag
      const response = yield* client.execute(
        etag ? HttpClientRequest.setHeader(request, "if-none-match", etag) : request
      )
      const { status } = response
      const headers = Object.fromEntries(Object.entries(response.headers))
      if (status === 304 && old) {
        return { ...old, headers: { ...old.headers, age: "0", ...headers } }
      }
      if (status >= 500 || status === 429) {
        own = response
        const retryAfter = Object.entries(headers).filter(([name]) => name === "retry-after")
        return yield* new Unavailable({ message: `status ${status}`, head: { status, headers: retryAfter } })
      }
      const head = { status, headers, body: new Uint8Array() }
      if (secondsToKeep(head) > 0) return { ...head, body: new Uint8Array(yield* response.arrayBuffer) }
      own = response
      return head
    })

    const parts = [request.url, [...request.urlParams], Object.entries(request.headers)]
    const key = Redacted.make(JSON.stringify(parts))
    return yield* cache
      .getOrElse(key, (previous) => inTurn(download(previous)))
      .pipe(
        Effect.flatMap((reply) => {
          if (secondsToKeep(reply) > 0) return respond(new Response(reply.body.slice(), reply))
          // Concurrent callers share one download, but must not share a response that is private.
          return own ? Effect.succeed(own) : inTurn(client.execute(request))
        }),
        // They do share a refusal, since a request for each would add to the web server's trouble.
        Effect.catchTag("Unavailable", ({ head }) => (own ? Effect.succeed(own) : respond(new Response(null, head))))
      )
  })

  return HttpClient.transform(client, (send, request) => (request.method === "GET" ? get(request) : send))
})

const CachingClient = Layer.effect(HttpClient.HttpClient, makeClient).pipe(Layer.provide(FetchHttpClient.layer))

// The rest tries the client against a small web server, which numbers its responses.

let requests = 0
const server = createServer(({ url }, response) => {
  response.setHeader("cache-control", url === "/news" ? "max-age=60" : "private")
  response.end(`${++requests}`)
})
await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve))
const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`

const read = (path: string) => Effect.flatMap(HttpClient.get(origin + path), (response) => response.text)

const program = Effect.gen(function* () {
  const news = [yield* read("/news"), yield* read("/news")]
  yield* Console.log(`two readers of a public page get the responses ${news.join(" and ")}`)
  const pages = yield* Effect.all([read("/me"), read("/me")], { concurrency: 2 })
  yield* Console.log(`two readers of a private page get the responses ${pages.sort().join(" and ")}`)
})

await Effect.runPromise(Effect.provide(program, Layer.provide(CachingClient, GhostDBTest)))
server.close()
