// Nothing here runs: the test is whether it compiles.
// @effect-diagnostics floatingEffect:off
import { describe, expectTypeOf, it } from "@effect/vitest"
import { Config, type Effect, type Layer, type Redacted, Schedule, Schema, type Scope } from "effect"
import {
  Client,
  type ClientOptions,
  type DurationLike,
  GhostDB,
  GhostDBLive,
  type GhostDBOptions,
  type GhostDBService,
  GhostDBTest,
  type NodesFileError,
  type NoMoreServers,
  type ShortText,
  TestCluster,
  type Transport
} from "effect-ghostdb"

describe("the layers", () => {
  type Plain = Layer.Layer<GhostDB, NodesFileError>
  type Checked = Layer.Layer<GhostDB, NodesFileError | NoMoreServers>

  it("over a nodes file fail with NodesFileError, and with requireLive with NoMoreServers too", () => {
    expectTypeOf(GhostDBLive("gdb.conf")).toEqualTypeOf<Plain>()
    expectTypeOf(GhostDBLive("gdb.conf", {})).toEqualTypeOf<Plain>()
    expectTypeOf(GhostDBLive("gdb.conf", { port: 8000 })).toEqualTypeOf<Plain>()
    expectTypeOf(GhostDBLive("gdb.conf", {} as GhostDBOptions)).toEqualTypeOf<Plain>()
    expectTypeOf(GhostDBLive("gdb.conf").pipe(GhostDB.requireLive)).toEqualTypeOf<Checked>()
    expectTypeOf(GhostDB.requireLive(GhostDBTest)).toEqualTypeOf<Layer.Layer<GhostDB, NoMoreServers>>()
    // @ts-expect-error a combinator, not an option
    GhostDBLive("gdb.conf", { requireLive: true })
  })

  it("over nodes need a Transport, and fail likewise", () => {
    const nodes = ["10.0.0.1"]
    expectTypeOf(Client.layer({ nodes })).toEqualTypeOf<Layer.Layer<GhostDB, NodesFileError, Transport.Transport>>()
    expectTypeOf(Client.layer({ nodes }).pipe(GhostDB.requireLive)).toEqualTypeOf<
      Layer.Layer<GhostDB, NodesFileError | NoMoreServers, Transport.Transport>
    >()
    expectTypeOf(Client.make({ nodes })).toEqualTypeOf<
      Effect.Effect<GhostDBService, NodesFileError, Transport.Transport | Scope.Scope>
    >()
  })

  it("from the configuration fail with ConfigError as well", () => {
    expectTypeOf(Client.layerConfig({ nodes: Config.Array(Schema.String, "NODES") })).toEqualTypeOf<
      Layer.Layer<GhostDB, Config.ConfigError | NodesFileError, Transport.Transport>
    >()
    Client.layerConfig(Config.map(Config.String("NODES"), (nodes): ClientOptions => ({ nodes: nodes.split(",") })))
    Client.layerConfig({
      nodes: Config.succeed(["10.0.0.1"]),
      port: Config.Int("PORT"),
      protocol: Config.Literals(["http", "https"], "PROTOCOL"),
      attemptTimeout: Config.Duration("ATTEMPT_TIMEOUT"),
      headers: { authorization: Config.Redacted("TOKEN") },
      tls: { ca: Config.String("CA"), key: Config.Redacted("KEY"), rejectUnauthorized: Config.Boolean("VERIFY") },
      retry: Config.succeed(Schedule.recurs(1))
    })
    // @ts-expect-error
    Client.layerConfig({ port: Config.Int("PORT") })
    // @ts-expect-error
    Client.layerConfig({ nodes: Config.succeed(["10.0.0.1"]), port: Config.String("PORT") })
  })

  it("in memory cannot fail", () => {
    expectTypeOf(GhostDBTest).toEqualTypeOf<Layer.Layer<GhostDB>>()
    expectTypeOf(TestCluster.layer({ nodes: 3 })).toEqualTypeOf<Layer.Layer<GhostDB | TestCluster>>()
  })

  it("take the options of the design and no others", () => {
    type Option<Name extends keyof GhostDBOptions> = Exclude<GhostDBOptions[Name], undefined>
    expectTypeOf<Option<"protocol">>().toEqualTypeOf<"http" | "https">()
    expectTypeOf<Option<"onRevival">>().toEqualTypeOf<"keep" | "flush">()
    expectTypeOf<Option<"dialect">>().toEqualTypeOf<"auto" | "v1" | "v2" | "raft">()
    expectTypeOf<Option<"attemptTimeout">>().toEqualTypeOf<DurationLike | ShortText>()
    expectTypeOf<Option<"deadline">>().toEqualTypeOf<DurationLike | ShortText>()
    expectTypeOf<Option<"headers">>().toEqualTypeOf<Readonly<Record<string, string | Redacted.Redacted<string>>>>()
    GhostDBLive("gdb.conf", { retry: Schedule.recurs(2), revive: Schedule.spaced("30 seconds") })
    // @ts-expect-error
    GhostDBLive("gdb.conf", { prot: 1 })
    // @ts-expect-error in what unit?
    GhostDBLive("gdb.conf", { attemptTimeout: 500 })
    // @ts-expect-error
    GhostDBLive("gdb.conf", { dialect: "v3" })
    // @ts-expect-error
    GhostDBLive()
  })
})
