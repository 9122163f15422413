/** Names that have changed in Effect 4: modules, members and properties. Calls whose shape has changed are in calls.ts. */

/**
 * Modules whose members the codemod accepts without looking them up in Effect 4's declarations, because they come from
 * another package or from the tests.
 */
export const unchecked: ReadonlySet<string> = new Set([
  "fast-check",
  "@effect/platform-node/Undici",
  "~/../test/support/TestClock"
])

/** The barrels of Effect 3 from which files import namespaces. */
export const barrels: ReadonlySet<string> = new Set([
  "effect",
  "@effect/platform",
  "@effect/platform-node",
  "@effect/experimental",
  "@effect/sql"
])

/** Whether a module of Effect 4 is imported from a barrel if the file did so before. Some modules are in no barrel. */
export const isBarrelled = (module: string): boolean => /^effect\//.test(module) && !unchecked.has(module)

type Names = Readonly<Record<string, string>>

const moved = (from: string, to: string, names: ReadonlyArray<string>): Names =>
  Object.fromEntries(names.map((name) => [`${from}/${name}`, `${to}/${name}`]))

/** Modules that have moved. */
export const modules: Names = {
  "effect/Either": "effect/Result",
  "effect/FastCheck": "fast-check",
  "effect/TestClock": "effect/testing/TestClock",
  "@effect/platform/Error": "effect/PlatformError",
  "@effect/platform-node/NodeContext": "@effect/platform-node/NodeServices",
  ...moved("@effect/platform", "effect", ["FileSystem", "Path", "Terminal"]),
  ...moved("@effect/platform", "effect/http", [
    "FetchHttpClient",
    "Headers",
    "HttpBody",
    "HttpClient",
    "HttpClientError",
    "HttpClientRequest",
    "HttpClientResponse",
    "HttpRouter",
    "HttpServer",
    "HttpServerRequest",
    "HttpServerResponse"
  ]),
  "@effect/platform/HttpLayerRouter": "effect/http/HttpRouter",
  ...moved("@effect/platform", "effect/http-api", ["HttpApi", "HttpApiBuilder", "HttpApiEndpoint", "HttpApiGroup"]),
  ...moved("@effect/opentelemetry", "effect/observability", ["Otlp"]),
  ...moved("@effect/platform", "effect/persistence", ["KeyValueStore"]),
  ...moved("@effect/experimental", "effect/persistence", ["Persistence", "PersistedCache", "RateLimiter"]),
  ...moved("@effect/experimental", "effect/reactivity", ["Reactivity"]),
  ...moved("@effect/sql", "effect/sql", ["Migrator", "SqlClient", "SqlError", "SqlSchema", "Statement"])
}

/** Modules that are replaced by a helper from `test/support`, only in the files under `test/`. */
export const testModules: Names = { "effect/TestClock": "~/../test/support/TestClock" }

/**
 * Members that were renamed or moved, by their Effect 3 module and name. A value is the new name, or `module#member` if
 * the member has moved to another module.
 */
export const members: Readonly<Record<string, Names>> = {
  "effect/Array": {
    getEquivalence: "makeEquivalence",
    getRights: "getSuccesses",
    isNonEmptyReadonlyArray: "isReadonlyArrayNonEmpty"
  },
  "effect/Cause": {
    IllegalArgumentException: "IllegalArgumentError",
    UnknownException: "UnknownError",
    isIllegalArgumentException: "isIllegalArgumentError",
    isInterruptedOnly: "hasInterruptsOnly",
    isInterrupted: "hasInterrupts",
    failureOption: "findErrorOption",
    isDie: "hasDies"
  },
  // The sources measure durations with `currentTimeNanos`. In Effect 4 that reads the wall clock, so it is replaced by
  // the monotonic clock.
  "effect/Clock": { ClockTypeId: "ClockTypeId", currentTimeNanos: "monotonicTimeNanos" },
  "effect/Config": {
    "Config.Wrap": "Wrap",
    boolean: "Boolean",
    duration: "Duration",
    integer: "Int",
    number: "Number",
    redacted: "Redacted",
    string: "String"
  },
  "effect/ConfigError": { ConfigError: "effect/Config#ConfigError" },
  "effect/Context": { Tag: "Service", GenericTag: "Service", "Tag.Service": "Service.Shape" },
  "effect/DateTime": { unsafeMake: "makeUnsafe" },
  "effect/Deferred": { unsafeMake: "makeUnsafe" },
  "effect/Duration": {
    DurationInput: "Input",
    decode: "fromInputUnsafe",
    decodeUnknown: "fromInput"
  },
  "effect/Effect": {
    "Effect.Success": "Success",
    "fn.Return": "fn.Return",
    Latch: "effect/Latch#Latch",
    Semaphore: "effect/Semaphore#Semaphore",
    catchAll: "catch",
    catchAllCause: "catchCause",
    catchAllDefect: "catchDefect",
    clock: "effect/Clock#Clock",
    either: "result",
    fork: "forkChild",
    forkDaemon: "forkDetach",
    locally: "provideService",
    async: "callback",
    makeLatch: "effect/Latch#make",
    orElse: "catch",
    random: "effect/Random#Random",
    runtime: "context",
    tapErrorCause: "tapCause",
    makeSemaphore: "effect/Semaphore#make",
    unsafeMakeSemaphore: "effect/Semaphore#makeUnsafe",
    unsafeMakeLatch: "effect/Latch#makeUnsafe",
    whenEffect: "when",
    withFiberRuntime: "withFiber",
    zipRight: "andThen"
  },
  "effect/Either": {
    Either: "Result",
    left: "fail",
    right: "succeed",
    isEither: "isResult",
    isLeft: "isFailure",
    isRight: "isSuccess",
    getLeft: "getFailure",
    getRight: "getSuccess",
    mapLeft: "mapError"
  },
  "effect/Encoding": {
    decodeBase64: "effect/encoding/Base64#decode",
    encodeBase64: "effect/encoding/Base64#encode"
  },
  "effect/Equivalence": { string: "String" },
  "effect/Exit": { isInterrupted: "hasInterrupts", causeOption: "getCause" },
  "effect/Fiber": { RuntimeFiber: "Fiber" },
  "effect/TestClock": { currentTimeMillis: "effect/Clock#currentTimeMillis" },
  "@effect/experimental/Persistence": { ResultPersistence: "Persistence" },
  "@effect/platform/Headers": { currentRedactedNames: "CurrentRedactedNames" },
  "@effect/platform/HttpLayerRouter": { addHttpApi: "effect/http-api/HttpApiBuilder#layer" },
  "@effect/platform-node/NodeHttpClient": { layer: "layerNodeHttp" },
  "effect/Predicate": { isRecord: "isObject" },
  // In Effect 4, `takeAll` waits for at least one item, and `clear` takes all items without waiting.
  "effect/Queue": { takeAll: "clear", unsafeOffer: "offerUnsafe" },
  "effect/Scope": { extend: "provide" },
  "effect/Layer": {
    scoped: "effect",
    scopedContext: "effectContext",
    scopedDiscard: "effectDiscard",
    unwrapEffect: "unwrap",
    unwrapScoped: "unwrap"
  },
  "effect/Metric": { "Metric.Counter": "Counter", "Metric.Histogram": "Histogram" },
  "effect/Option": { fromNullable: "fromNullishOr", getRight: "getSuccess" },
  "effect/Order": { number: "Number", string: "String" },
  "effect/ParseResult": {
    ParseError: "effect/Schema#SchemaError",
    decodeUnknownEither: "effect/Schema#decodeUnknownResult"
  },
  "effect/Request": {
    "Request.Error": "Error",
    "Request.Result": "Result",
    "Request.Success": "Success"
  },
  "effect/Schema": {
    BigIntFromSelf: "BigInt",
    Date: "DateFromString",
    DateFromSelf: "Date",
    Duration: "DurationFromString",
    Object: "ObjectKeyword",
    OptionFromSelf: "Option",
    ReadonlySetFromSelf: "ReadonlySet",
    "Schema.Type": "Schema.Type",
    "Schema.Encoded": "Codec.Encoded",
    compose: "decodeTo",
    decode: "decodeEffect",
    decodeUnknown: "decodeUnknownEffect",
    encode: "encodeEffect"
  },
  "effect/Stream": {
    catchAll: "catch",
    execute: "fromEffectDrain",
    repeatEffect: "fromEffectRepeat",
    repeatEffectWithSchedule: "fromEffectSchedule",
    unwrapScoped: "unwrap"
  }
}

/** Replacements for members that have a rule in `calls.ts`, for the places where they are used without being called. */
export const values: Readonly<Record<string, string>> = {
  "effect/Cause#pretty": "effect/Cause#pretty",
  "effect/Effect#disconnect": "~/core/runtime/Lacking#disconnect",
  "effect/Exit#fromEither": "~/core/runtime/Lacking#exitOf",
  "effect/Fiber#interruptFork": "~/core/runtime/Lacking#interruptFork",
  "effect/Schema#Schema": "effect/Schema#Schema"
}

/** Members that are values in Effect 3 and calls in Effect 4, or that have another name when they are not called. */
export const expressions: Names = {
  "effect/Schema#NonNegative": "effect/Schema#Number.check(Schema.isGreaterThanOrEqualTo(0))",
  "effect/Schema#Positive": "effect/Schema#Number.check(Schema.isGreaterThan(0))",
  "effect/TestContext#TestContext": "effect/testing/TestClock#layer()",
  "effect/Schema#Defect": "effect/Schema#Defect()",
  "effect/Schedule#stop": "effect/Schedule#recurs(0)",
  "effect/Stream#void": "effect/Stream#succeed(undefined)"
}

/** Arguments that Effect 4 does not take. */
export const dropped: ReadonlySet<string> = new Set(["effect/FiberId#none"])

/** Renamed properties and methods of objects. They are matched by name alone, whatever the object. */
export const properties: Names = {
  unsafeClose: "closeUnsafe",
  unsafeCurrentTimeMillis: "currentTimeMillisUnsafe",
  unsafeCurrentTimeNanos: "monotonicTimeNanosUnsafe",
  unsafePoll: "pollUnsafe",
  unsafeUpdate: "updateUnsafe"
}

/**
 * Replacements for property accesses, matched by their whole text. In Effect 4, a log level is a string and has no
 * `label`.
 */
export const paths: Names = { "logLevel.label": "logLevel.toUpperCase()" }

/** Options that Effect 4 does not have. */
export const options: ReadonlySet<string> = new Set(["captureStackTrace"])

/**
 * Replacements for whole properties of object literals. Effect 4 has no option `batching`: requests form a batch if
 * they run concurrently.
 */
export const assignments: Names = { "batching: true": 'concurrency: "unbounded"' }

/** Methods that have become functions of a module. */
export const methods: Names = {
  unsafeInterruptAsFork: "~/core/runtime/Lacking#interruptLater",
  unsafeOffer: "effect/Queue#offerUnsafe",
  unsafeOpen: "~/core/runtime/Lacking#openLater"
}

/** Renamed tags, such as those of errors. They are replaced in string literals and in the keys of object literals. */
export const texts: Names = {
  ParseError: "SchemaError"
}

/**
 * The `_tag` values of an Either, and those of the Result that replaces it. They are replaced only in files that import
 * `effect/Either` or compare a `_tag` with `"Left"` or `"Right"`.
 */
export const resultTags: Names = { Left: "Failure", Right: "Success" }

/** The properties of an Either, and those of a Result. They are replaced in the same files as `resultTags`. */
export const results: Names = { left: "failure", right: "success" }

/**
 * Keys of object literals that change from Either to Result, such as the options of `Either.match`. They are replaced
 * in the same files as `resultTags`.
 */
export const resultOptions: Names = { left: "failure", right: "success", onLeft: "onFailure", onRight: "onSuccess" }
