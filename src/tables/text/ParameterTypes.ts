/**
 * The types with which drivers send parameters, by their oids. A statement is planned with the same ones, since it may
 * have no plan without them. 0 leaves the type to the server, as node-postgres and PGlite do for every value.
 */
import * as Predicate from "effect/Predicate"

const [bool, bytea, int8, int4, float8, timestamptz, interval] = [16, 17, 20, 23, 701, 1184, 1186]

/** The types of arrays, by those of their elements. */
const arrays: Readonly<Record<number, number>> = {
  [bool]: 1000,
  [bytea]: 1001,
  [int4]: 1007,
  [int8]: 1016,
  [float8]: 1022,
  [timestamptz]: 1185,
  [interval]: 1187
}

/** The types on which both drivers agree. */
const common = (value: unknown): number => {
  if (typeof value === "boolean") return bool
  if (typeof value === "bigint") return int8
  return value instanceof Date ? timestamptz : value instanceof Uint8Array ? bytea : 0
}

export const ofEffectSql = (value: unknown): number => {
  if (Array.isArray(value)) return arrays[ofEffectSql(value.find(Predicate.isNotNullish))] ?? 0
  if (typeof value === "number") return value === (value | 0) ? int4 : Number.isSafeInteger(value) ? int8 : float8
  if (Predicate.hasProperty(value, "oid") && typeof value.oid === "number") return value.oid
  return Predicate.hasProperty(value, "microseconds") ? interval : common(value)
}

export const ofPostgresJs = (value: unknown): number => {
  if (Array.isArray(value)) return arrays[common(value[0])] ?? 0
  return Predicate.hasProperty(value, "type") && typeof value.type === "number" ? value.type : common(value)
}
