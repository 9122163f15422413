import { inspect } from "node:util"
import * as NodeHttpClient from "@effect/platform-node/NodeHttpClient"
import { assert, describe, it } from "@effect/vitest"
import { Effect, Inspectable, Layer, Redacted } from "effect"
import { HttpClient } from "effect/http"
import { Client, type ClientOptions, GhostDB, HttpClientTransport } from "effect-ghostdb"
import { topologyNow } from "../support/clients.ts"
import * as HostileServer from "../support/HostileServer.ts"
import { inTime } from "../support/inTime.ts"
import { patient } from "../support/patient.ts"
import { recorder } from "../support/recorder.ts"
import { client } from "../support/scene.ts"
import * as Tracers from "../support/Tracers.ts"

describe.concurrent("secrets", () => {
  const secret = "s3cr3t-t0k3n"

  it.effect("headers reach the node, but no log, error or span", () =>
    Effect.gen(function* () {
      const log = recorder()
      const { spans, tracer } = Tracers.keeping(yield* Effect.tracer)
      const errors: Array<unknown> = []
      const node = yield* HostileServer.make()
      const options: Partial<ClientOptions> = {
        headers: { Authorization: Redacted.make(`Bearer ${secret}`), "X-Plain": secret },
        failureThreshold: 100,
        attemptTimeout: "500 millis"
      }
      const context = yield* Layer.build(client([node], options)).pipe(Effect.provide(log.layer))
      yield* Effect.gen(function* () {
        assert.strictEqual(yield* GhostDB.put("key", secret), "STORED")
        for (const { head } of node.requests) {
          assert.include(head, `\r\nAuthorization: Bearer ${secret}\r\nX-Plain: ${secret}`)
        }
        assert.deepStrictEqual(
          node.requests.map(({ command }) => command),
          ["ping", "put"]
        )
        // Nor are they shown if the node sends them back, in whatever form.
        const echo: HostileServer.Behaviour = ({ request, write }) =>
          write(HostileServer.http(HostileServer.envelope(request.head, request.head.replaceAll("\r\n", " "), 0)))
        yield* Effect.forEach(
          [
            "answers HTTP 500",
            "sends garbage",
            "resets the connection",
            "accepts and never answers",
            "answers in the v1 dialect",
            echo,
            ({ request, write }) => write(`HTTP/1.1 ${request.head}\r\n\r\n`),
            ({ request, write }) => write(HostileServer.http(request.head))
          ] satisfies ReadonlyArray<HostileServer.Hostility | HostileServer.Behaviour>,
          (behaviour) =>
            Effect.andThen(
              node.behave(behaviour),
              Effect.map(Effect.exit(inTime(GhostDB.put("key", secret))), (exit) => errors.push(exit))
            )
        )
        yield* node.stop
        errors.push(yield* Effect.exit(GhostDB.put("key", { secret })))
        errors.push(yield* topologyNow)
      }).pipe(Effect.withSpan("program"), Effect.withTracer(tracer), Effect.provide(log.layer), Effect.provide(context))
      assert.strictEqual(errors.length, 10)
      const shown = [...log.lines, ...errors, ...spans].map(
        (u) => `${inspect(u, { depth: 20 })} ${String(u)} ${Inspectable.toStringUnknown(u)}`
      )
      assert.isNotEmpty(log.lines)
      assert.isNotEmpty(spans)
      for (const text of shown) assert.notInclude(text, secret)
    })
  )

  it.live("headers sent by an HttpClient are in no span, error or log either, even if its middleware logs", () =>
    Effect.gen(function* () {
      const log = recorder()
      const { spans, tracer } = Tracers.keeping(yield* Effect.tracer)
      const node = yield* HostileServer.make()
      const logging = Layer.effect(
        HttpClient.HttpClient,
        Effect.map(
          HttpClient.HttpClient,
          HttpClient.tapRequest((request) => Effect.logInfo(request))
        )
      )
      const options: ClientOptions = {
        nodes: [node.address],
        replicas: HostileServer.replicas,
        headers: { "X-Token": Redacted.make(secret), "X-Plain": secret },
        ...patient
      }
      const db = Client.layer(options).pipe(
        Layer.provide(HttpClientTransport.layer),
        Layer.provide(logging),
        Layer.provide(NodeHttpClient.layerUndici)
      )
      const errors = yield* Effect.gen(function* () {
        assert.strictEqual(yield* GhostDB.put("key", "value"), "STORED")
        const [{ head } = { head: "" }] = node.requests
        assert.match(head, new RegExp(`x-token: ${secret}`, "i"))
        yield* node.behave("resets the connection")
        const reset = yield* Effect.exit(GhostDB.get("key"))
        yield* node.stop
        return [reset, yield* Effect.exit(GhostDB.get("key"))]
      }).pipe(Effect.provide(db), Effect.withSpan("program"), Effect.withTracer(tracer), Effect.provide(log.layer))
      assert.isNotEmpty(log.lines)
      assert.isAbove(spans.length, 3)
      for (const shown of [...log.lines, ...errors, ...spans]) {
        assert.notInclude(`${inspect(shown, { depth: 20 })} ${Inspectable.toStringUnknown(shown)}`, secret)
      }
    })
  )
})
