/**
 * The mutants of `--empty`, each of which makes one function do nothing. Stryker's own mutant returns `undefined` in place
 * of an effect, and any test notices that crash. So each function gets a first statement `if (0) return …`, and the mutant
 * makes the condition true. Booleans, numbers, strings, arrays, functions, promises and effects get an empty value. Other
 * results get a wrong one, so their mutants may die of a crash alone.
 */
import ts from "typescript"
import { type Mutant, mutantsOf } from "./mutants.ts"

const marker = "0 /* emptied */"

/** This import follows the last line, so that all lines keep their numbers and a shebang stays first. */
const footer = ';import { void as emptiedEffect } from "effect/Effect"'

const nothingOf = (type: ts.Type, checker: ts.TypeChecker): string => {
  const has = (member: string) => type.getProperties().some(({ name }) => name.includes(member))
  if (type.flags & ts.TypeFlags.BooleanLike) return "false"
  if (type.flags & ts.TypeFlags.NumberLike) return "0"
  if (type.flags & ts.TypeFlags.StringLike) return '""'
  if (checker.isArrayType(type)) return "[]"
  if (type.getCallSignatures().length > 0) return "() => {}"
  if (type.getProperty("then") !== undefined) return "Promise.resolve()"
  return has("~effect/Effect") ? "emptiedEffect" : "undefined"
}

type Function = ts.FunctionLikeDeclaration & { readonly body: ts.ConciseBody }

/** Constructors are left out, because they must call `super`, and so are functions that are empty already. */
const canBeEmptied = (node: ts.Node): node is Function =>
  ts.isFunctionLike(node) &&
  !ts.isConstructorDeclaration(node) &&
  "body" in node &&
  node.body !== undefined &&
  !(ts.isBlock(node.body) && node.body.statements.length === 0)

/** The text of a source with the statement in each function. */
const withSwitches = (source: ts.SourceFile, checker: ts.TypeChecker): string => {
  let text = ""
  let copied = 0
  const insert = (at: number, added: string) => {
    text += source.text.slice(copied, at) + added
    copied = at
  }
  const visit = (node: ts.Node): void => {
    if (!canBeEmptied(node)) return void ts.forEachChild(node, visit)
    const result = checker.getSignatureFromDeclaration(node)?.getReturnType()
    const nothing = node.asteriskToken || result === undefined ? "undefined" : nothingOf(result, checker)
    const statement = `if (${marker}) return ${nothing};`
    const { body } = node
    if (ts.isBlock(body)) insert(body.getStart() + 1, statement)
    else insert(body.getFullStart(), ` { ${statement} return (`)
    visit(body)
    if (!ts.isBlock(body)) insert(body.getEnd(), ") }")
  }
  visit(source)
  return text + source.text.slice(copied) + footer
}

/** A source with its switches, and the mutant of each. */
export interface Emptiable {
  readonly file: string
  readonly text: string
  readonly mutants: ReadonlyArray<Mutant>
}

/** Prepares files, whose paths start from the working directory. */
export const emptiable = (files: ReadonlyArray<string>): ReadonlyArray<Emptiable> => {
  const program = ts.createProgram(files, {
    strict: true,
    module: ts.ModuleKind.NodeNext,
    target: ts.ScriptTarget.ESNext,
    types: []
  })
  return files.flatMap((file) => {
    const source = program.getSourceFile(file)
    if (source === undefined) return []
    const text = withSwitches(source, program.getTypeChecker())
    const switches = text.split("\n").flatMap((content, line) =>
      Array.from(content.matchAll(/0 \/\* emptied \*\/\) (return [^;]*)/g), ({ 1: after, index: column }) => ({
        location: { start: { line, column }, end: { line, column: column + 1 } },
        replacement: "true",
        after: `${after}`.replace("emptiedEffect", "Effect.void")
      }))
    )
    const lines = source.text.split("\n")
    const mutants = mutantsOf(file, text, switches).map((mutant, at) => ({
      ...mutant,
      before: `${lines[mutant.first - 1]}`,
      after: `${switches[at]?.after}`
    }))
    return [{ file, text, mutants }]
  })
}
