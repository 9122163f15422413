/**
 * Schemas with a value each, whose automatic versions must stay the same. `editions.test.ts` also translates this file
 * to Effect 4. What the editions spell differently is in `schemas-v3.ts` and `schemas-v4.ts`.
 */
import { Option, Schema } from "effect"

class Point extends Schema.Class<Point>("Point")({ y: Schema.Number, x: Schema.Number }) {}
class Paid extends Schema.TaggedClass<Paid>()("Paid", { cents: Schema.Int }) {}
class Open extends Schema.TaggedClass<Open>()("Open", {}) {}

interface Tree {
  readonly children: ReadonlyArray<Tree>
}

const over = (child: () => Schema.Codec<Tree>): Schema.Codec<Tree> =>
  Schema.Struct({ children: Schema.Array(Schema.suspend(child)) })

const Tree: Schema.Codec<Tree> = over(() => Tree)
const Even: Schema.Codec<Tree> = over(() => Odd)
const Odd: Schema.Codec<Tree> = over(() => Even)

/** Each level is a new schema, so the version depends on where the traversal stops. */
const endless = (): Schema.Codec<Tree> => over(endless)

class Folder extends Schema.Class<Folder>("Folder")({
  children: Schema.Array(Schema.suspend((): Schema.Codec<Folder, Tree> => Folder))
}) {}

const tree = { children: [{ children: [] }] }

export const common = {
  "a string": [Schema.String, "é"],
  "a number": [Schema.Number, 1.5],
  "a boolean or null": [Schema.NullOr(Schema.Boolean), null],
  anything: [Schema.Unknown, { a: [1] }],
  literals: [Schema.Literals(["é😀", 1, "1", true]), 1],
  "an integer": [Schema.Int, 1],
  "a string that is not empty": [Schema.NonEmptyString, "a"],
  "a brand": [Schema.String.pipe(Schema.brand("Id")), "a"],
  "a number from a string": [Schema.NumberFromString, 7],
  "JSON in a string": [Schema.fromJsonString(Schema.Array(Schema.Number)), [1]],
  "nested structs": [
    Schema.Struct({ z: Schema.String, a: Schema.Struct({ on: Schema.Boolean }) }),
    { z: "", a: { on: true } }
  ],
  "members named like annotations": [
    Schema.Struct({ default: Schema.Number, examples: Schema.Number }),
    { default: 1, examples: 2 }
  ],
  "an optional member": [Schema.Struct({ page: Schema.optional(Schema.Number) }), {}],
  "a tuple": [Schema.Tuple([Schema.String, Schema.Number]), ["a", 1]],
  "an array that is not empty": [Schema.NonEmptyArray(Schema.String), ["a"]],
  "a record": [Schema.Record(Schema.String, Schema.Number), { a: 1 }],
  "a set": [Schema.ReadonlySet(Schema.String), new Set(["a"])],
  "a map": [Schema.ReadonlyMap(Schema.String, Schema.Number), new Map([["a", 1]])],
  "an option": [Schema.Option(Schema.Number), Option.some(1)],
  "an option from null": [Schema.OptionFromNullOr(Schema.Number), Option.none()],
  "a class": [Point, new Point({ x: 1, y: 2 })],
  "a union of classes": [Schema.Union([Paid, Open]), new Paid({ cents: 1 })],
  "a recursive struct": [Tree, tree],
  "references that are used twice": [Schema.Tuple([Tree, Even, Even, Tree]), [tree, tree, tree, tree]],
  "structs that contain each other": [Even, tree],
  "a struct without an end": [endless(), tree],
  "a recursive class": [Folder, new Folder({ children: [new Folder({ children: [] })] })]
} as const
