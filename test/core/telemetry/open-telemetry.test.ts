import * as OtelMetrics from "@effect/opentelemetry/OtelMetrics"
import * as OtelTracer from "@effect/opentelemetry/OtelTracer"
import * as Resource from "@effect/opentelemetry/Resource"
import { describe, expect, it } from "@effect/vitest"
import {
  AggregationTemporality,
  InMemoryMetricExporter,
  PeriodicExportingMetricReader
} from "@opentelemetry/sdk-metrics"
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace"
import { Effect, Layer, Redacted, Schedule, Schema } from "effect"
import { GhostDB, NodeServer } from "effect-ghostdb"
import { clientOf } from "../../support/clients.ts"
import { host } from "../../support/host.ts"
import { patient } from "../../support/patient.ts"

const secret = "s3cr3t"

/** What OpenTelemetry exports for a get, a put and a failover, with secrets in keys, values and headers. */
const exported = (keysInSpans: boolean) =>
  Effect.gen(function* () {
    const spans = new InMemorySpanExporter()
    const metrics = new InMemoryMetricExporter(AggregationTemporality.CUMULATIVE)
    const reader = new PeriodicExportingMetricReader({ exporter: metrics })
    const provider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter: spans })] })
    const sdk = Layer.merge(
      OtelTracer.layer,
      OtelMetrics.layer(() => reader)
    ).pipe(
      Layer.provide([Layer.succeed(OtelTracer.OtelTracerProvider, provider), Resource.layer({ serviceName: "test" })])
    )
    const servers = yield* NodeServer.cluster({ host, nodes: 2 })
    const client = clientOf(servers, {
      ...patient,
      keysInSpans,
      retry: Schedule.recurs(0),
      headers: { Authorization: Redacted.make(`Bearer ${secret}`) }
    })
    return yield* Effect.gen(function* () {
      const key = `${secret}:key`
      yield* GhostDB.put(key, { value: secret })
      yield* GhostDB.get(key)
      const lookUp = GhostDB.forSchema(Schema.Number, { prefix: "", name: "numbers" }).getOrElse("n", Effect.succeed(1))
      yield* Effect.withTracerEnabled(Effect.andThen(lookUp, lookUp), false)
      for (const server of servers) yield* server.stop
      const error = yield* Effect.flip(GhostDB.get(key))
      yield* Effect.promise(() => reader.forceFlush())
      return {
        key,
        error,
        addresses: servers.map(({ address }) => address),
        spans: spans.getFinishedSpans().map(({ attributes, events, kind, name, status }) => ({
          ...{ name, kind, attributes, status },
          events: events.map(({ attributes, name }) => ({ name, attributes }))
        })),
        metrics: metrics
          .getMetrics()
          .flatMap(({ scopeMetrics }) => scopeMetrics.flatMap(({ metrics }) => metrics))
          .map(({ dataPoints, descriptor: { name, unit } }) => ({
            ...{ name, unit },
            points: dataPoints.map(({ attributes }) => attributes)
          }))
      }
    }).pipe(Effect.provide(Layer.merge(client, sdk)))
  })

describe("what OpenTelemetry exports", () => {
  it.live("spans for commands, by its conventions for database clients", () =>
    Effect.gen(function* () {
      const { addresses, error, spans } = yield* exported(false)
      expect(spans.map(({ name }) => name)).toEqual(["ghostdb put", "ghostdb get", "ghostdb get"])
      const [put, , failed] = spans
      expect(put).toMatchObject({
        kind: 2,
        attributes: { "db.system.name": "ghostdb", "db.operation.name": "put" },
        events: [{ name: "attempt", attributes: {} }]
      })
      const address = String(put?.events[0]?.attributes?.["server.address"])
      expect(addresses).toContain(address)
      const ofNode = { "server.address": address, "server.port": Number(address.split(":")[1]) }
      expect(put).toMatchObject({ attributes: ofNode, events: [{ attributes: ofNode }] })
      expect(failed?.attributes).toMatchObject({ "error.type": "NoMoreServers" })
      expect(failed?.events.map(({ name }) => name)).toEqual(expect.arrayContaining(["attempt failed", "failover"]))
      expect(failed?.status).toMatchObject({ code: 2, message: expect.stringContaining(error.message) })
    })
  )

  it.live("metrics, with their units and labels", () =>
    Effect.gen(function* () {
      const { addresses, metrics } = yield* exported(false)
      const labels = (name: string) => metrics.filter((metric) => metric.name === name).flatMap(({ points }) => points)
      expect(metrics.find(({ name }) => name === "db.client.operation.duration")?.unit).toBe("s")
      expect(metrics.find(({ name }) => name === "ghostdb.client.network.io")?.unit).toBe("By")
      const times = metrics.filter(({ name }) => /^ghostdb\..*(time|duration)/.test(name))
      expect(new Set(times.map(({ name, unit }) => `${name} in ${unit}`))).toEqual(
        new Set(["ghostdb.client.store.load_time in s", "ghostdb.client.store.time_saved in s"])
      )
      const system = { "db.system.name": "ghostdb" }
      expect(labels("db.client.operation.duration")).toEqual(
        expect.arrayContaining([
          expect.objectContaining({ ...system, "db.operation.name": "put" }),
          expect.objectContaining({ ...system, "db.operation.name": "get", "error.type": "NoMoreServers" })
        ])
      )
      expect(labels("ghostdb.client.operations")).toEqual(
        expect.arrayContaining([
          expect.objectContaining({ ...system, "db.operation.name": "put", "ghostdb.outcome": "stored" }),
          expect.objectContaining({ ...system, "db.operation.name": "get", "ghostdb.outcome": "hit" })
        ])
      )
      for (const address of addresses) {
        expect(labels("ghostdb.client.attempt.failures")).toContainEqual(
          expect.objectContaining({
            ...system,
            "server.address": address,
            "server.port": address.split(":")[1],
            "error.type": expect.stringMatching(/^(Refused|Reset)$/)
          })
        )
      }
    })
  )

  it.live("no keys, values or headers, unless keys are enabled", () =>
    Effect.gen(function* () {
      const without = yield* exported(false)
      expect(without.spans.length).toBe(3)
      expect(JSON.stringify([without.spans, without.metrics])).not.toContain(secret)

      const { key, metrics, spans } = yield* exported(true)
      for (const span of spans) {
        const { "ghostdb.key": told, ...attributes } = span.attributes
        expect(told).toBe(key)
        expect(JSON.stringify({ ...span, attributes })).not.toContain(secret)
      }
      expect(JSON.stringify(metrics)).not.toContain(secret)
    })
  )
})
