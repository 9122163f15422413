/**
 * Turns a schema into a schema that encodes JSON. A schema of Effect 3 says itself how it is encoded, so it stays as it
 * is, and the compiler refuses a schema that does not encode JSON. The edition for Effect 4 derives the encoding.
 */
import type * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import type { ToJson } from "../../core/model/Json.js"
import * as SchemaParts from "../../core/telemetry/SchemaParts.js"

/** The encoded types that a store accepts. */
export type Accepted<I> = ToJson<I>

/** The schema by which values are stored. */
export const ofValue = <A, I, R>(schema: Schema.Schema<A, I, R>): Schema.Schema<A, I, R> => schema

/** The schema by which keys become text. */
export const ofKey = <K, I>(schema: Schema.Schema<K, I>): Schema.Schema<K, I> => schema

/** The nodes that describe the encoded form of a node. */
export const encodedParts = (ast: SchemaAST.AST): ReadonlyArray<SchemaAST.AST> =>
  ast._tag === "Transformation" ? [ast.from] : SchemaParts.childrenOf(ast)

/**
 * Whether a node is a `Schema.declare` type. Its values are stored as they are, so its type guard may refuse them when
 * they are read back from JSON.
 */
export const isGuarded = (ast: SchemaAST.AST): boolean => ast._tag === "Declaration"
