import type { IncomingMessage, ServerResponse } from "node:http"
import { inspect } from "node:util"
import * as NodeHttpClient from "@effect/platform-node/NodeHttpClient"
import { assert, describe, it } from "@effect/vitest"
import { Array as Arr, Effect, Fiber, Option, Queue } from "effect"
import { FetchHttpClient, HttpClient, HttpClientResponse } from "effect/http"
import { isUrl, redact } from "../../../src/client/discovery/PathOrUrl.ts"
import * as UrlWatch from "../../../src/client/discovery/UrlWatch.ts"
import * as TestClock from "../../support/TestClock.ts"
import { listen } from "./listen.ts"
import { observe, unconfirmed } from "./observe.ts"

describe.concurrent("watchUrl", () => {
  type Reply = (response: ServerResponse, request: IncomingMessage) => void

  const text =
    (content: string, etag?: string): Reply =>
    (response, request) => {
      if (etag !== undefined) response.setHeader("ETag", etag)
      if (etag !== undefined && request.headers["if-none-match"] === etag) response.writeHead(304).end()
      else response.end(content)
    }

  const endless = (response: ServerResponse): void => {
    while (!response.destroyed && response.write("#".repeat(65536))) {}
    if (!response.destroyed) response.once("drain", () => endless(response))
  }

  const status =
    (code: number): Reply =>
    (response) =>
      response.writeHead(code, { Location: "/elsewhere" }).end("10.6.6.6")

  /**
   * A server on loopback: `reply` is its current behaviour, `requests` what it received, `closed` the finished replies.
   */
  const server = Effect.gen(function* () {
    const requests = yield* Queue.unbounded<IncomingMessage>()
    const closed = yield* Queue.unbounded<void>()
    const state: { reply: Reply } = { reply: text("10.0.0.1") }
    const host = yield* listen((request, response) => {
      Queue.offerUnsafe(requests, request)
      response.on("close", () => Queue.offerUnsafe(closed, undefined))
      state.reply(response, request)
    })
    return { host, url: `http://${host}/nodes`, requests, closed, state }
  })

  /** For tests that advance time while a request is in flight. */
  const patient = { ...unconfirmed, timeout: "1000 days" } as const

  /** Advances time, poll by poll, until something arrives. */
  const polling = <A, E>(effect: Effect.Effect<A, E>) =>
    Effect.raceFirst(effect, Effect.forever(TestClock.adjust("30 seconds")))

  for (const [client, layer] of [
    ["undici", NodeHttpClient.layerUndici],
    ["fetch", FetchHttpClient.layer]
  ] as const) {
    describe(client, () => {
      it.effect("polls, and honours the ETag", () =>
        Effect.gen(function* () {
          const { requests, state, url } = yield* server
          const tag = Effect.map(Queue.take(requests), ({ headers }) => headers["if-none-match"])
          state.reply = text("10.0.0.1", '"1"')
          const { lines, nodes, seen } = yield* observe(UrlWatch.watchUrl(url, patient))
          assert.deepStrictEqual(nodes, ["10.0.0.1"])
          assert.strictEqual(yield* tag, undefined)
          for (const _ of [1, 2, 3]) {
            assert.strictEqual(yield* polling(tag), '"1"')
          }
          state.reply = text("10.0.0.1\n10.0.0.2", 'W/"2"')
          assert.deepStrictEqual(yield* polling(Queue.take(seen)), ["10.0.0.1", "10.0.0.2"])
          state.reply = text("10.0.0.3")
          assert.deepStrictEqual(yield* polling(Queue.take(seen)), ["10.0.0.3"])
          const tags = Arr.map(
            Arr.fromIterable(yield* Queue.clear(requests)),
            ({ headers }) => headers["if-none-match"]
          )
          assert.deepStrictEqual(Arr.dedupe(tags), ['"1"', 'W/"2"'])
          assert.isUndefined(yield* polling(tag))
          assert.deepStrictEqual(Arr.fromIterable(yield* Queue.clear(lines)), [])
        }).pipe(Effect.provide(layer))
      )

      it.effect("polls every 30 seconds", () =>
        Effect.gen(function* () {
          const { requests, url } = yield* server
          yield* observe(UrlWatch.watchUrl(url))
          yield* Queue.take(requests)
          yield* TestClock.adjust("29999 millis")
          assert.strictEqual(yield* Queue.size(requests), 0)
          yield* TestClock.adjust("1 millis")
          yield* Queue.take(requests)
        }).pipe(Effect.provide(layer))
      )

      it.effect("a node that is missing from a reply goes if it is still missing 2 seconds later", () =>
        Effect.gen(function* () {
          const { closed, requests, seen, state } = yield* Effect.gen(function* () {
            const all = yield* server
            all.state.reply = text("10.0.0.1\n10.0.0.2", '"1"')
            return { ...all, ...(yield* observe(UrlWatch.watchUrl(all.url, { timeout: "1000 days" }))) }
          })
          yield* Queue.take(closed)
          state.reply = text("10.0.0.1", '"2"')
          yield* TestClock.adjust("30 seconds")
          // The reply has arrived.
          yield* Queue.take(closed)
          state.reply = text("10.0.0.1\n10.0.0.2", '"1"')
          yield* Effect.raceFirst(Queue.take(closed), Effect.forever(TestClock.adjust("1 second")))
          assert.strictEqual(yield* Queue.size(seen), 0)
          state.reply = text("10.0.0.1", '"2"')
          yield* Queue.clear(requests)
          assert.deepStrictEqual(yield* polling(Queue.take(seen)), ["10.0.0.1"])
          const tags = Arr.map(
            Arr.fromIterable(yield* Queue.clear(requests)),
            ({ headers }) => headers["if-none-match"]
          )
          assert.includeMembers(tags, ['"1"', '"2"'])
        }).pipe(Effect.provide(layer))
      )

      const troubles: ReadonlyArray<readonly [what: string, reply: Reply, reason: RegExp]> = [
        ["HTTP 500", status(500), /HTTP 500/],
        ["HTTP 404", status(404), /HTTP 404/],
        ["HTTP 206", status(206), /HTTP 206/],
        ["304 to no ETag", status(304), /HTTP 304/],
        ["a reset", (response) => response.destroy(), /cannot be fetched: /],
        [
          "a reply cut short",
          (response) => response.writeHead(200, { "Content-Length": 99 }).write("10", () => response.destroy()),
          /cannot be fetched: /
        ],
        ["an endless reply", (response) => endless(response), /over 1048576 bytes/],
        ["what does not parse", text("<html>"), /:1: .*"<html>"/],
        ["no node", text("\n"), /no node in it/]
      ]
      for (const [what, reply, reason] of troubles) {
        it.effect(`keeps the nodes on ${what}`, () =>
          Effect.gen(function* () {
            const { closed, lines, requests, seen, state, url } = yield* Effect.gen(function* () {
              const all = yield* server
              return { ...all, ...(yield* observe(UrlWatch.watchUrl(all.url, patient))) }
            })
            yield* Queue.clear(requests)
            yield* Queue.take(closed)
            state.reply = reply
            assert.match(
              yield* polling(Queue.take(lines)),
              new RegExp(`^WARN ${url}.*${reason.source}.*; the nodes stay as they are$`)
            )
            // a repeated problem is not logged again
            yield* polling(Queue.takeN(closed, 3))
            state.reply = text("10.0.0.2")
            assert.deepStrictEqual(yield* polling(Queue.take(seen)), ["10.0.0.2"])
            assert.deepStrictEqual(Arr.fromIterable(yield* Queue.clear(lines)), [])
            state.reply = reply
            const error = yield* Effect.flip(UrlWatch.watchUrl(url))
            assert.match(error.message, reason)
            assert.strictEqual(error.file, url)
          }).pipe(Effect.provide(layer))
        )
      }

      it.effect("abandons a request that takes too long", () =>
        Effect.gen(function* () {
          const { closed, requests, state, url } = yield* server
          for (const reply of [() => {}, (response: ServerResponse) => response.write("10.0.0.1")]) {
            state.reply = reply
            const watching = yield* Effect.forkChild(Effect.flip(UrlWatch.watchUrl(url)))
            yield* Queue.take(requests)
            yield* TestClock.adjust("9999 millis")
            assert.isTrue(Option.isNone(yield* Effect.sync(() => Option.fromNullishOr(watching.pollUnsafe()))))
            yield* TestClock.adjust("1 millis")
            assert.strictEqual((yield* Fiber.join(watching)).message, `${url}: no reply within 10s`)
            yield* Queue.take(closed)
          }
        }).pipe(Effect.provide(layer))
      )

      it.effect("shows neither credentials nor the query", () =>
        Effect.gen(function* () {
          const { host, lines, requests, seen, state, url } = yield* Effect.gen(function* () {
            const all = yield* server
            const source = `http://us%65r:s%C3%A9cret@${all.host}/nodes?token=s%2bcret&a=s+cret#s-cret`
            const watching = observe(UrlWatch.watchUrl(source, patient)).pipe(Effect.withSpan("test"))
            return { ...all, url: source, ...(yield* watching) }
          })
          const request = yield* Queue.take(requests)
          assert.strictEqual(request.url, "/nodes?token=s%2bcret&a=s+cret")
          const credentials = Buffer.from("user:sécret").toString("base64")
          assert.strictEqual(request.headers.authorization, `Basic ${credentials}`)
          // it has no span, so no span holds the URL
          assert.isUndefined(request.headers.traceparent)
          const secret = /user|us%65r|s%C3|sécret|cret|token|dXNlcj/
          for (const reply of [status(403), text("!"), text("10.0.0.1\n10.0.0.1\n10.0.0.2")]) {
            state.reply = reply
            const line = yield* polling(Queue.take(lines))
            assert.include(line, `http://${host}/nodes`)
            assert.notMatch(line, secret)
          }
          assert.deepStrictEqual(yield* Queue.take(seen), ["10.0.0.1", "10.0.0.2"])
          state.reply = (response) => response.destroy()
          assert.notMatch(yield* polling(Queue.take(lines)), secret)
          const error = yield* Effect.flip(UrlWatch.watchUrl(url))
          for (const shown of [error.message, String(error), JSON.stringify(error), inspect(error, { depth: 9 })]) {
            assert.include(shown, `http://${host}/nodes`)
            assert.notMatch(shown, secret)
          }
        }).pipe(Effect.provide(layer))
      )

      for (const [present, page] of [
        ["127.0.0.1:9\n127.0.0.1:10", "maintenance\n"],
        ["10.0.0.1", "Under\nmaintenance"],
        ["10.0.0.1", "OK"],
        ["10.0.0.1", "error-503-x"],
        ["cache-1\ncache-2", "unavailable"],
        ["cache", "null"],
        ["10.0.0.1", '{"status":"down"}'],
        ["10.0.0.1", '["10.0.0.2"]'],
        ["10.0.0.1", "<!doctype html>\n<title>Log in</title>"]
      ] as const) {
        it.effect(`keeps ${JSON.stringify(present)} on the page ${JSON.stringify(page)}`, () =>
          Effect.gen(function* () {
            const { lines, seen, state } = yield* Effect.gen(function* () {
              const all = yield* server
              all.state.reply = text(present)
              return { ...all, ...(yield* observe(UrlWatch.watchUrl(all.url, patient))) }
            })
            state.reply = text(page)
            assert.match(yield* polling(Queue.take(lines)), /; the nodes stay as they are$/)
            state.reply = text(`${present}\nmore`)
            assert.deepStrictEqual(yield* polling(Queue.take(seen)), [...present.split("\n"), "more"])
          }).pipe(Effect.provide(layer))
        )
      }

      it.effect("warns of a web page of one word at the start, and takes the nodes when they are there", () =>
        Effect.gen(function* () {
          const { lines, nodes, seen, state } = yield* Effect.gen(function* () {
            const all = yield* server
            all.state.reply = (response) => response.setHeader("Content-Type", "text/html").end("maintenance")
            return { ...all, ...(yield* observe(UrlWatch.watchUrl(all.url, patient))) }
          })
          assert.deepStrictEqual(nodes, ["maintenance"])
          assert.match(yield* Queue.take(lines), /a web page names the nodes maintenance: if it is an error page/)
          state.reply = text("10.0.0.1\n10.0.0.2")
          assert.deepStrictEqual(yield* polling(Queue.take(seen)), ["10.0.0.1", "10.0.0.2"])
        }).pipe(Effect.provide(layer))
      )

      it.effect("a list with IP addresses, names with a digit, or a current node is not taken for an error page", () =>
        Effect.gen(function* () {
          const { seen, state } = yield* Effect.gen(function* () {
            const all = yield* server
            return { ...all, ...(yield* observe(UrlWatch.watchUrl(all.url, patient))) }
          })
          for (const nodes of [["10.0.0.9"], ["blue-1", "blue-2"], ["green-1"], ["green-1", "cache"], ["cache"]]) {
            state.reply = text(nodes.join("\n"))
            assert.deepStrictEqual(yield* polling(Queue.take(seen)), nodes)
          }
        }).pipe(Effect.provide(layer))
      )

      it.effect("follows redirections, and sends credentials to the same server alone", () =>
        Effect.gen(function* () {
          const first = yield* server
          const second = yield* server
          const to =
            (location: string): Reply =>
            (response) =>
              response.writeHead(302, { Location: location }).end("10.6.6.6")
          first.state.reply = (response, request) =>
            request.url === "/nodes" ? to("/moved")(response, request) : to(second.url)(response, request)
          second.state.reply = text("10.0.0.2")
          const { nodes } = yield* UrlWatch.watchUrl(`http://user:s3cret@${first.host}/nodes`)
          assert.deepStrictEqual(nodes, ["10.0.0.2"])
          const sent = yield* Effect.forEach([first, first, second], ({ requests }) => Queue.take(requests))
          assert.deepStrictEqual(
            sent.map(({ headers, url }) => [url, headers.authorization !== undefined]),
            [
              ["/nodes", true],
              ["/moved", true],
              ["/nodes", false]
            ]
          )
          second.state.reply = to(second.url)
          assert.match((yield* Effect.flip(UrlWatch.watchUrl(second.url))).message, /redirects again and again/)
        }).pipe(Effect.provide(layer))
      )

      it.effect("reads a URL in blanks and quotes, and a page in UTF-16", () =>
        Effect.gen(function* () {
          const { state, url } = yield* server
          state.reply = (response) => response.end(Buffer.from("\ufeff10.0.0.1\r\n", "utf16le"))
          for (const source of [` ${url}`, `${url}\n`, `"${url}"`, `' ${url} ' `]) {
            assert.isTrue(isUrl(source))
            assert.deepStrictEqual((yield* UrlWatch.watchUrl(source)).nodes, ["10.0.0.1"])
          }
        }).pipe(Effect.provide(layer))
      )

      it.effect("says why it could not connect", () =>
        Effect.gen(function* () {
          const { url } = yield* Effect.scoped(server)
          assert.strictEqual(
            (yield* Effect.flip(UrlWatch.watchUrl(url))).message,
            `${url}: cannot be fetched: ECONNREFUSED`
          )
        }).pipe(Effect.provide(layer))
      )
    })
  }

  it.effect("does not follow from https to http", () =>
    Effect.gen(function* () {
      const asked: Array<string> = []
      const client = HttpClient.make((request) =>
        Effect.sync(() => {
          asked.push(request.url)
          const isFirst = asked.length === 1
          const response = new Response("10.6.6.6", {
            status: isFirst ? 301 : 200,
            headers: { location: "http://config.example/nodes" }
          })
          return HttpClientResponse.fromWeb(request, response)
        })
      )
      const { message } = yield* UrlWatch.watchUrl("https://config.example/nodes").pipe(
        Effect.flip,
        Effect.provideService(HttpClient.HttpClient, client)
      )
      assert.match(message, /^https:\/\/config\.example\/nodes: the server redirects from https to http: refused/)
      assert.deepStrictEqual(asked, ["https://config.example/nodes"])
    })
  )

  it("shows no password that a slash has moved into the path", () => {
    for (const url of ["https://https://app:s3cret@h/nodes", "https://app:12/s3cret@h/nodes", "https://app:s3/cret@h/"])
      assert.strictEqual(redact(url), "nodes URL")
  })

  it.effect("refuses an invalid URL, without showing it", () =>
    Effect.gen(function* () {
      for (const url of [
        "http://user:secret@:99999/x",
        "http://",
        "http://a b/?secret",
        "ftp://secret.example/",
        "secret"
      ]) {
        const { message } = yield* Effect.flip(UrlWatch.watchUrl(url))
        assert.strictEqual(message, "nodes URL: not a valid http or https URL")
      }
    }).pipe(Effect.provide(FetchHttpClient.layer))
  )

  it("distinguishes a URL from a path", () => {
    assert.deepStrictEqual(
      ["http://a/b", "HTTPS://a", "gdb.conf", "/etc/http://a", "./http:", "file:///a"].map(isUrl),
      [true, true, false, false, false, false]
    )
  })
})
