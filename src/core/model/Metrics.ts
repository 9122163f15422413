/** The schemas of the system and application metrics that nodes report. */

import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SchemaGetter from "effect/SchemaGetter"

/** A count or a size in a metrics row; 0 if the server leaves it out. */
const Count = Schema.optional(Schema.NullOr(Schema.Number)).pipe(
  Schema.decodeTo(Schema.Number, {
    decode: SchemaGetter.transformOptional((value) => Option.some(Option.getOrUndefined(value) ?? 0)),
    encode: SchemaGetter.passthroughSubtype()
  }),
  Schema.withConstructorDefault(Effect.sync(() => 0))
)

const Time = Schema.optional(Schema.NullOr(Schema.String)).pipe(
  Schema.decodeTo(Schema.String, {
    decode: SchemaGetter.transformOptional((value) => Option.some(Option.getOrUndefined(value) ?? "")),
    encode: SchemaGetter.passthroughSubtype()
  }),
  Schema.withConstructorDefault(Effect.sync(() => ""))
)

/**
 * System metrics of a node at the end of an interval: the Go runtime's `MemStats`, sizes in bytes. A field that the
 * server leaves out is 0, a missing `Timestamp` the empty string.
 *
 * @category models
 * @since 0.1.0
 */
export class SnitchMetrics extends Schema.Class<SnitchMetrics>("effect-ghostdb/SnitchMetrics")({
  /** When the row was recorded, as the server writes it: RFC 3339 from v2 servers. */
  Timestamp: Time,
  /** Bytes of live heap objects. */
  Alloc: Count,
  /** Bytes allocated for heap objects since the start. */
  TotalAlloc: Count,
  /** Bytes obtained from the operating system. */
  Sys: Count,
  /** Pointer lookups by the runtime. */
  Lookups: Count,
  /** Heap objects allocated since the start. */
  Mallocs: Count,
  /** Heap objects freed since the start. */
  Frees: Count,
  /** `Mallocs` less `Frees`. */
  LiveObjects: Count,
  /** Bytes of live heap objects. */
  HeapAlloc: Count,
  /** Bytes of heap obtained from the operating system. */
  HeapSys: Count,
  /** Bytes in unused spans. */
  HeapIdle: Count,
  /** Bytes in used spans. */
  HeapInuse: Count,
  /** Bytes returned to the operating system. */
  HeapReleased: Count,
  /** Bytes in stack spans. */
  StackInuse: Count,
  /** Bytes of stack obtained from the operating system. */
  StackSys: Count,
  /** Bytes in the garbage collector's own tables. */
  GCSys: Count,
  /** The heap size in bytes at which the next collection starts. */
  NextGC: Count,
  /** When the last collection ended, in nanoseconds since 1970; 0 for never. */
  LastGC: Count,
  /** Nanoseconds in collection pauses since the start. */
  PauseTotalNs: Count,
  /** Collections since the start. */
  NumGC: Count,
  /** Goroutines now. */
  NumGoroutine: Count
}) {}

/**
 * Application metrics of a node at the end of an interval: its requests and their outcomes since its start.
 *
 * @category models
 * @since 0.1.0
 */
export class WatchdogMetrics extends Schema.Class<WatchdogMetrics>("effect-ghostdb/WatchdogMetrics")({
  /** When the row was recorded, as the server writes it: RFC 3339 from v2 servers. */
  Timestamp: Time,
  /** Requests of any kind. Go servers leave it at 0. */
  TotalRequests: Count,
  GetRequests: Count,
  PutRequests: Count,
  /** Go servers leave it at 0. */
  AddRequests: Count,
  /** Delete requests. On GhostDB's Go servers, this package's client sends one before each `put`. */
  DeleteRequests: Count,
  FlushRequests: Count,
  /** Gets that found nothing. */
  CacheMiss: Count,
  /** Puts and adds that stored. Go servers leave it at 0. */
  Stored: Count,
  /** Adds refused because the key existed. */
  NotStored: Count,
  /** Deletes that removed. Go servers leave it at 0. */
  Removed: Count,
  /** Deletes that found nothing. */
  NotFound: Count,
  /** Flushes that emptied the node. Go servers leave it at 0. */
  Flushed: Count,
  /** Flushes that failed. */
  ErrFlush: Count
}) {}

/**
 * Metrics of the nodes that answered, in the order of the nodes file.
 *
 * @category models
 * @since 0.1.0
 */
export interface Metrics<Row> {
  readonly metrics: ReadonlyArray<{
    readonly node: string
    /** A row for each interval, the oldest first. */
    readonly data: ReadonlyArray<Row>
  }>
}
