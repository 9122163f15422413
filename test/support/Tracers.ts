/** Tracers that show their spans to a test. */
import * as Tracer from "effect/Tracer"

/** What a test sees of a span while it is open. */
export interface SpanView {
  readonly name: string
  readonly kind: Tracer.SpanKind
  /** The current attributes. */
  readonly attributes: ReadonlyMap<string, unknown>
}

/** Called when something happens to a span. */
export interface SpanHandlers {
  readonly event?: (name: string, attributes: Record<string, unknown>) => void
  readonly end?: () => void
}

/** A tracer that calls `start` with each new span. */
export const make = (start: (span: SpanView) => SpanHandlers): Tracer.Tracer =>
  Tracer.make({
    span: ({ annotations, kind, links, name, parent, startTime }) => {
      const attributes = new Map<string, unknown>()
      const handlers = start({ name, kind, attributes })
      return {
        _tag: "Span",
        name,
        spanId: name,
        traceId: "trace",
        parent,
        annotations,
        status: { _tag: "Started", startTime },
        attributes,
        links,
        sampled: true,
        kind,
        end: () => handlers.end?.(),
        attribute: (key, value) => void attributes.set(key, value),
        event: (event, _time, own = {}) => handlers.event?.(event, own),
        addLinks: () => {}
      }
    }
  })

/** A tracer that creates its spans with another tracer, and keeps them. */
export const keeping = (tracer: Tracer.Tracer) => {
  const spans: Array<Tracer.Span> = []
  const own = Tracer.make({
    span: (options) => {
      const span = tracer.span(options)
      spans.push(span)
      return span
    }
  })
  return { spans, tracer: own }
}
