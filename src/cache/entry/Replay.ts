/**
 * Lets Effect's parser take over a value from the fast parser without running a function of the user's a second time.
 *
 * Both parse a copy of the schema whose transformations and declarations go through a tape. The first pass records
 * their results. The second pass calls them in the same order, and gets those results until the tape ends. Effect's
 * parser has no argument that could carry the tape, so it is a variable of this module while a pass runs.
 */

import * as SchemaAST from "effect/SchemaAST"

/** Each function that was called, followed by its result. */
export type Tape = Array<unknown>

let tape: Tape | undefined

/** How much of the tape has been played; undefined while it is being recorded. */
let played: number | undefined

const during = <A, B>(own: Tape | undefined, from: number | undefined, pass: (input: A) => B, input: A): B => {
  const [outerTape, outerPlayed] = [tape, played]
  tape = own
  played = from
  try {
    return pass(input)
  } finally {
    tape = outerTape
    played = outerPlayed
  }
}

export const record = <A, B>(own: Tape, pass: (input: A) => B, input: A): B => during(own, undefined, pass, input)

export const play = <A, B>(own: Tape, pass: (input: A) => B, input: A): B => during(own, 0, pass, input)

/** `id` names the function on the tape. What the function itself parses is not recorded, since it does not run again. */
const taped =
  <P extends ReadonlyArray<unknown>, B>(f: (...args: P) => B, id: unknown = f) =>
  (...args: P): B => {
    const own = tape
    if (own === undefined) return f(...args)
    if (played !== undefined && own[played] === id) {
      played += 2
      // The function's own result follows it on the tape.
      return own[played - 1] as B
    }
    tape = undefined
    try {
      const result = f(...args)
      if (played === undefined) own.push(id, result)
      return result
    } finally {
      tape = own
    }
  }

/** A node with other members, and with its class and its annotations, of which the messages of errors are made. */
const changed = <N extends object>(node: N, members: Partial<N>): N =>
  Object.assign(Object.create(Object.getPrototypeOf(node)), node, members)

const withType = <N extends { readonly type: SchemaAST.AST }>(node: N): N =>
  changed<N>(node, { ...node, type: onTape(node.type) })

const tapedKind = (kind: SchemaAST.TransformationKind): SchemaAST.TransformationKind => {
  switch (kind._tag) {
    case "ComposeTransformation":
      return kind
    case "FinalTransformation":
      return changed(kind, { decode: taped(kind.decode), encode: taped(kind.encode) })
    case "TypeLiteralTransformation":
      return changed(kind, {
        propertySignatureTransformations: kind.propertySignatureTransformations.map((one) =>
          changed(one, { decode: taped(one.decode), encode: taped(one.encode) })
        )
      })
  }
}

const copyOf = (ast: SchemaAST.AST): SchemaAST.AST => {
  switch (ast._tag) {
    case "Declaration":
      return changed(ast, {
        decodeUnknown: (...parameters) => taped(ast.decodeUnknown(...parameters), ast),
        encodeUnknown: (...parameters) => taped(ast.encodeUnknown(...parameters), ast)
      })
    case "Transformation":
      return changed(ast, { from: onTape(ast.from), to: onTape(ast.to), transformation: tapedKind(ast.transformation) })
    case "Refinement":
      return changed(ast, { from: onTape(ast.from) })
    case "TupleType":
      return changed(ast, { elements: ast.elements.map(withType), rest: ast.rest.map(withType) })
    case "TypeLiteral":
      return changed(ast, {
        propertySignatures: ast.propertySignatures.map(withType),
        indexSignatures: ast.indexSignatures.map(withType)
      })
    case "Union": {
      const [first, second, ...others] = ast.types
      return changed(ast, { types: [onTape(first), onTape(second), ...others.map(onTape)] })
    }
    case "Suspend":
      return new SchemaAST.Suspend(() => onTape(ast.f()), ast.annotations)
    default:
      return ast
  }
}

const copies = new WeakMap<SchemaAST.AST, SchemaAST.AST>()

/** The copy of a schema whose functions go through the tape. Filters do not: Effect itself may run those twice. */
export const onTape = (ast: SchemaAST.AST): SchemaAST.AST => {
  const copy = copies.get(ast) ?? copyOf(ast)
  copies.set(ast, copy)
  return copy
}
