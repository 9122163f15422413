/**
 * The members of a union by their tags. Effect's parser tries the member whose tag a value has, and then the members
 * without a tag. A member's tag is its first required property that is a literal.
 */

import * as SchemaAST from "effect/SchemaAST"

export interface Members {
  /** The property that holds the tag; undefined if no member has a tag. */
  readonly name: PropertyKey | undefined
  /** The members with a tag, by its text. */
  readonly tagged: ReadonlyMap<string, SchemaAST.AST>
  readonly untagged: ReadonlyArray<SchemaAST.AST>
}

interface Tag {
  readonly name: PropertyKey
  readonly text: string
}

const tagOf = (ast: SchemaAST.AST, isDecoding: boolean): Tag | undefined => {
  const firstOf = (parts: ReadonlyArray<{ name: PropertyKey; type: SchemaAST.AST; isOptional: boolean }>) => {
    for (const { isOptional, name, type } of parts) {
      const side = isDecoding ? SchemaAST.encodedAST(type) : SchemaAST.typeAST(type)
      if (SchemaAST.isLiteral(side) && !isOptional) return { name, text: String(side.literal) }
    }
    return undefined
  }
  switch (ast._tag) {
    case "TypeLiteral":
      return firstOf(ast.propertySignatures)
    case "TupleType":
      return firstOf(ast.elements.map(({ isOptional, type }, name) => ({ name, type, isOptional })))
    case "Declaration": {
      // A class has the struct of its members as its surrogate.
      const surrogate = SchemaAST.getSurrogateAnnotation(ast)
      return surrogate._tag === "Some" ? tagOf(surrogate.value, isDecoding) : undefined
    }
    case "Refinement":
      return tagOf(ast.from, isDecoding)
    case "Suspend":
      return tagOf(ast.f(), isDecoding)
    case "Transformation":
      return tagOf(isDecoding ? ast.from : ast.to, isDecoding)
    default:
      return undefined
  }
}

/**
 * Sorts a union's members by their tags. It gives undefined if two members have the same tag, or have their tags in
 * different properties.
 */
export const sort = (types: ReadonlyArray<SchemaAST.AST>, isDecoding: boolean): Members | undefined => {
  let name: PropertyKey | undefined
  const tagged = new Map<string, SchemaAST.AST>()
  const untagged: Array<SchemaAST.AST> = []
  for (const type of types) {
    const tag = tagOf(type, isDecoding)
    name ??= tag?.name
    if (tag === undefined) untagged.push(type)
    else if (tag.name !== name || tagged.has(tag.text)) return undefined
    else tagged.set(tag.text, type)
  }
  return { name, tagged, untagged }
}
