/** Fetches a nodes file from a URL, and polls it for changes. */

import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Base64 from "effect/encoding/Base64"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpClient from "effect/http/HttpClient"
import type * as HttpClientError from "effect/http/HttpClientError"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import type * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Ref from "effect/Ref"
import * as Result from "effect/Result"
import type * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { NodesFileError } from "../../core/model/GhostDBError.ts"
import * as HttpError from "../../core/model/HttpError.ts"
import { isRedisUrl, ofRedis } from "../../core/model/NodeAddress.ts"
import { shorten } from "../../core/model/shown.ts"
import { type DurationLike, durationMillis, type ShortText } from "../../core/model/Ttl.ts"
import { nodesFileError } from "./Parse.ts"
import { bareUrl, decodeText, hiddenUrl, isUrl, withoutSecrets } from "./PathOrUrl.ts"
import { defaultPoll, type RemovalOptions, type Watched, watched } from "./WatchedSource.ts"

/**
 * Options of {@link watchUrl}.
 *
 * @category options
 * @since 0.1.0
 */
export interface WatchUrlOptions extends RemovalOptions {
  /** When the URL is fetched again. Default every 30 s. */
  readonly poll?: Schedule.Schedule<unknown> | undefined
  /** How long one request may take, reply included. Default 10 s. */
  readonly timeout?: DurationLike | ShortText | undefined
}

const maximumBytes = 1024 * 1024

interface NodesUrl {
  readonly shown: string
  /** The URL without its credentials. */
  readonly url: URL
  readonly authorization: string | undefined
}

const decodeUserInfo = (text: string): string =>
  Result.getOrElse(
    Result.try(() => decodeURIComponent(text)),
    () => text
  )

const parseUrl = (source: string): Result.Result<NodesUrl, NodesFileError> => {
  const text = bareUrl(source)
  if (!isUrl(source) || !URL.canParse(text)) {
    return Result.fail(
      nodesFileError(hiddenUrl, { reason: isRedisUrl(text) ? ofRedis : "not a valid http or https URL" })
    )
  }
  const url = new URL(text)
  const shown = withoutSecrets(url)
  const credentials =
    url.username === "" && url.password === ""
      ? undefined
      : Base64.encode(`${decodeUserInfo(url.username)}:${decodeUserInfo(url.password)}`)
  url.username = ""
  url.password = ""
  url.hash = ""
  return Result.succeed({ shown, url, authorization: credentials && `Basic ${credentials}` })
}

const redirections: ReadonlySet<number> = new Set([301, 302, 303, 307, 308])

const maxRedirections = 10

/** The target of a redirect, or why it is refused. */
const redirected = ({ authorization, shown, url }: NodesUrl, location: string): Result.Result<NodesUrl, string> => {
  if (!URL.canParse(location, url.href)) return Result.fail("the server redirects to what is not a URL")
  const target = new URL(location, url.href)
  if (url.protocol === "https:" && target.protocol === "http:")
    return Result.fail(
      "the server redirects from https to http: refused, since anyone on the way could change the nodes"
    )
  return Result.map(
    Result.mapError(parseUrl(target.href), () => "the server redirects to another protocol"),
    (next) => ({
      ...next,
      shown,
      authorization: next.authorization ?? (target.origin === url.origin ? authorization : undefined)
    })
  )
}

const requestOf = ({ authorization, url }: NodesUrl, etag: string | undefined): HttpClientRequest.HttpClientRequest =>
  // A string, since the query of a URL object would be parsed and encoded again.
  HttpClientRequest.get(url.href).pipe(
    HttpClientRequest.setHeaders({
      ...(authorization === undefined ? {} : { authorization }),
      ...(etag === undefined ? {} : { "if-none-match": etag })
    })
  )

interface Cached {
  readonly content: string
  readonly isHtml: boolean
  readonly etag: string | undefined
}

const concat = (chunks: ReadonlyArray<Uint8Array>): Uint8Array => {
  const bytes = new Uint8Array(chunks.reduce((size, { length }) => size + length, 0))
  let at = 0
  for (const chunk of chunks) {
    bytes.set(chunk, at)
    at += chunk.length
  }
  return bytes
}

const fetchUrl = (
  client: HttpClient.HttpClient.With<HttpClientError.HttpClientError, Scope.Scope>,
  source: NodesUrl,
  timeout: number,
  cached?: Cached
): Effect.Effect<Cached, NodesFileError> => {
  const fail = (reason: string) => nodesFileError(source.shown, { reason })
  const content = (response: HttpClientResponse.HttpClientResponse) =>
    response.stream.pipe(
      Stream.mapAccumEffect(
        () => 0,
        (before, bytes) => {
          const size = before + bytes.length
          return size > maximumBytes
            ? Effect.fail(fail(`the reply is over ${maximumBytes} bytes`))
            : Effect.succeed([size, [bytes]] as const)
        }
      ),
      Stream.runCollect,
      Effect.map((chunks) => decodeText(concat(chunks)))
    )
  const fetch = (
    from: NodesUrl,
    redirects: number
  ): Effect.Effect<Cached, HttpClientError.HttpClientError | NodesFileError, Scope.Scope> =>
    Effect.flatMap(client.execute(requestOf(from, cached?.etag)), (response) => {
      const { location } = response.headers
      if (response.status === 304 && cached?.etag !== undefined) return Effect.succeed(cached)
      if (response.status === 200)
        return Effect.map(content(response), (content) => ({
          content,
          isHtml: /^text\/html/i.test(response.headers["content-type"] ?? ""),
          etag: response.headers.etag
        }))
      if (location === undefined || !redirections.has(response.status))
        return Effect.fail(fail(`the server answers HTTP ${response.status}`))
      return redirects === maxRedirections
        ? Effect.fail(fail("the server redirects again and again"))
        : Result.match(redirected(from, location), {
            onFailure: (reason) => Effect.fail(fail(reason)),
            onSuccess: (next) => fetch(next, redirects + 1)
          })
    })
  return withoutRedirects(fetch(source, 0)).pipe(
    Effect.scoped,
    Effect.mapError((error) =>
      error._tag === "NodesFileError"
        ? error
        : fail(`cannot be fetched: ${HttpError.codeOf(error) ?? HttpError.reasonOf(error)}`)
    ),
    (fetched) => Effect.timeoutOption(fetched, timeout),
    Effect.flatMap(
      Option.match({
        onNone: () => Effect.fail(fail(`no reply within ${Duration.format(Duration.fromInputUnsafe(timeout))}`)),
        onSome: Effect.succeed
      })
    )
  )
}

/** Stops `fetch` from following redirections, since it would follow one from https to http. Other options stay. */
const withoutRedirects = <A, E, R>(self: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.flatMap(Effect.serviceOption(FetchHttpClient.RequestInit), (init) =>
    Effect.provideService(self, FetchHttpClient.RequestInit, {
      ...Option.getOrUndefined(init),
      redirect: "manual"
    })
  )

/** Whether an address is a single word without a dot or a port, and so could be the text of an error page. */
const isWord = (node: string): boolean => /^[\w-]+$/.test(node)

const hasDigit = (node: string): boolean => /\d/.test(node)

/**
 * Whether a reply looks more like an error page than a list of nodes, as "maintenance" does although it is a valid host
 * name. Such a reply lists none of the nodes in use (`present`). It has only words without a digit, or a single word
 * although no present node is a plain word.
 */
const isErrorPage = (present: ReadonlyArray<string>, nodes: ReadonlyArray<string>): boolean =>
  nodes.every((node) => isWord(node) && !present.includes(node)) &&
  (!nodes.some(hasDigit) || (nodes.length === 1 && !present.some(isWord)))

const reasonToIgnore = (present: ReadonlyArray<string>, nodes: ReadonlyArray<string>): string | undefined =>
  isErrorPage(present, nodes)
    ? `${JSON.stringify(shorten(nodes.join(" ")))} looks like an error page, not like the new nodes: to replace all nodes by such names, list one of the present ones beside them for a while`
    : undefined

/** See {@link NodesFile.watchUrl}. */
export const watchUrl = Effect.fnUntraced(function* (
  url: string,
  options?: WatchUrlOptions
): Effect.fn.Return<Watched, NodesFileError, HttpClient.HttpClient> {
  const source = yield* Effect.fromResult(parseUrl(url))
  const client = HttpClient.withScope(
    // Tracing is off, since the spans would contain the whole URL with its secrets.
    HttpClient.transformResponse(
      yield* HttpClient.HttpClient,
      Effect.provideService(HttpClient.TracerDisabledWhen, () => true)
    )
  )
  const timeout = durationMillis("timeout", options?.timeout ?? "10 seconds")
  const fetch = (cached?: Cached) => fetchUrl(client, source, timeout, cached)
  const first = yield* fetch()
  const readings = Effect.map(Ref.make(first), (last) => ({
    triggers: Stream.fromSchedule(options?.poll ?? defaultPoll),
    read: Ref.get(last).pipe(
      Effect.flatMap(fetch),
      Effect.tap((cached) => Ref.set(last, cached)),
      Effect.map(({ content }) => content),
      Effect.result
    )
  }))
  const result = yield* watched({ file: source.shown, content: first.content, readings, reasonToIgnore }, options)
  // This is only a warning: without earlier nodes, an error page of one word cannot be told from a host name.
  if (first.isHtml && isErrorPage([], result.nodes))
    yield* Effect.logWarning(
      `${source.shown}: a web page names the nodes ${result.nodes.join(", ")}: if it is an error page, they are replaced once the URL has the nodes`
    )
  return result
})

/**
 * {@link watchUrl} with `fetch`. The layer is fresh because Effect would reuse one that another service has built,
 * with that service's `Fetch` and its credentials.
 */
export const fetchNodes = (url: string, options?: WatchUrlOptions): Effect.Effect<Watched, NodesFileError> =>
  Effect.provide(watchUrl(url, options), Layer.fresh(FetchHttpClient.layer))
