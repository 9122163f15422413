/** `version: "auto"`: a schema that stores something else has another version, and the same schema has the same. */
import { expect, it } from "@effect/vitest"
import { Schema } from "effect"
import * as SchemaKey from "../../../src/cache/codec/SchemaKey.ts"
import * as Random from "../../lab/simulation/Random.ts"
import { type AnySchema, setOf } from "../../support/schemas.ts"
import { seeds } from "../../support/seeds.ts"

const versionOf = (schema: AnySchema) => SchemaKey.version(schema.ast)

const leaves: ReadonlyArray<AnySchema> = [
  Schema.String,
  Schema.Number,
  Schema.Int,
  Schema.NumberFromString,
  Schema.DateFromString,
  Schema.Literal("USD"),
  Schema.Literal("JPY")
]

const wrappers: ReadonlyArray<(schema: AnySchema) => unknown> = [
  (schema) => schema,
  (schema) => Schema.Array(schema),
  (schema) => Schema.NullOr(schema),
  (schema) => Schema.optional(schema),
  (schema) => Schema.OptionFromNullOr(schema),
  (schema) => Schema.Record(Schema.String, schema)
]

/** A model of a program: each refers to the next, so that all are reached, and to any other. */
interface Model {
  readonly isClass: boolean
  readonly leaf: number
  readonly wrapper: number
  readonly other: number
}

const build = (models: ReadonlyArray<Model>): AnySchema => {
  const schemas: ReadonlyArray<AnySchema> = models.map(({ isClass, leaf, other, wrapper }, at) => {
    const fields = {
      [`leaf${at}`]: leaves[leaf]!,
      other: Schema.suspend(() => schemas[other]!),
      next: wrappers[wrapper]!(Schema.suspend(() => schemas[at + 1] ?? Schema.Boolean)) as AnySchema
    }
    return (isClass ? Schema.Class<object>(`Model${at}`)(fields) : Schema.Struct(fields)) as AnySchema
  })
  return schemas[0]!
}

it("any one change in generated models that refer to each other gives another version", () => {
  for (const seed of seeds(25)) {
    const random = Random.make(seed, "versions")
    const count = random.int(2, 10)
    const choices = { leaf: leaves.length, wrapper: wrappers.length, other: count }
    const models = Array.from({ length: count }, () => ({
      isClass: random.chance(0.3),
      leaf: random.int(0, choices.leaf - 1),
      wrapper: random.int(0, choices.wrapper - 1),
      other: random.int(0, count - 1)
    }))
    const version = versionOf(build(models))
    expect(versionOf(build(models)), `seed ${seed}`).toBe(version)
    for (const what of ["leaf", "wrapper", "other"] as const) {
      const place = random.int(0, count - 1)
      const changed = models.map((model, at) =>
        at === place ? { ...model, [what]: (model[what] + random.int(1, choices[what] - 1)) % choices[what] } : model
      )
      expect(versionOf(build(changed)), `seed ${seed}: ${what} of model ${place}`).not.toBe(version)
    }
  }
})

const chain = (length: number, end: AnySchema): AnySchema =>
  length === 0 ? end : Schema.Struct({ next: Schema.suspend(() => chain(length - 1, end)) })

/** A recursive schema whose every level is made anew. */
const tree = (leaf: AnySchema): AnySchema =>
  Schema.Struct({ leaf, left: Schema.suspend(() => tree(leaf)), right: Schema.suspend(() => tree(leaf)) })

const places: Readonly<Record<string, (leaf: AnySchema) => AnySchema>> = {
  "at the end of 200 similar references": (leaf) => chain(200, leaf),
  "in a schema that was met deeper first": (leaf) => {
    const money = chain(1, leaf)
    return Schema.Struct({ far: chain(3, money), near: money })
  },
  "behind a Set in a cycle": (leaf) => {
    const Folder: AnySchema = Schema.Struct({ folders: setOf(Schema.suspend(() => Folder)), far: chain(6, leaf) })
    return Folder
  },
  "in a recursive schema without an end": tree,
  "far down beside a schema without an end": (leaf) =>
    Schema.Struct({ tree: tree(Schema.String), far: chain(40, leaf) })
}

for (const [where, make] of Object.entries(places)) {
  it(`a change ${where} gives another version`, () => {
    const [dollars, again, yen] = ["USD", "USD", "JPY"].map((unit) => versionOf(make(Schema.Literal(unit))))
    expect(again).toBe(dollars)
    expect(yen).not.toBe(dollars)
  })
}

it("the version changes if a field refers to another of two suspended schemas", () => {
  const [text, number] = [Schema.suspend(() => Schema.String), Schema.suspend(() => Schema.Number)]
  const struct = (c: AnySchema) => Schema.Struct({ a: text, b: number, c })
  expect(versionOf(struct(text))).not.toBe(versionOf(struct(number)))
})
