/** All that this package relies on in Sentry, dd-trace and OpenTelemetry beyond their documentation. */

/** Whether a value is a store of Sentry, with the scopes of a request. */
export const isScopes = (value: unknown): value is object =>
  typeof value === "object" && value !== null && "scope" in value && "isolationScope" in value

/** Matches the members in which a scope of Sentry keeps the trace, the request and its own state. */
export const sentryOwnMembers =
  /^_(?:notifyingListeners|scopeListeners|eventProcessors|breadcrumbs|attachments|propagationContext|sdkProcessingMetadata|client|transactionName|session|lastEventId)$/

/** The values in a context of OpenTelemetry, which no method lists. The API's own class has them in a map. */
export const valuesOf = (context: object): ReadonlyArray<readonly [key: unknown, value: unknown]> => {
  const values: unknown = Reflect.get(context, "_currentContext")
  return values instanceof Map ? [...values] : []
}

/** What the context of a span of dd-trace has. `root` are the tags of the request's span. */
export const partsOf = (context: unknown): { baggage: unknown; tags: unknown; root: unknown } | undefined => {
  const { _baggageItems: baggage, _tags: tags, _trace: trace } = Object(context)
  if (baggage === undefined || tags === undefined) return undefined
  return { baggage, tags, root: trace?.started?.[0]?.context()._tags }
}
