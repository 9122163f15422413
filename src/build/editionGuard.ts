/**
 * Causes a compile error that names the right import if a program uses the package's edition for Effect 3 with Effect
 * 4, or the reverse.
 *
 * `skipLibCheck` hides all errors in declaration files, so the error must arise in the user's own code. Each exported
 * value therefore gets a guard, which is a conditional type. With the right Effect, the guard resolves to the value's
 * own type and leaves no trace. With the wrong Effect, it resolves to a type that fits nothing. The error prints that
 * type, which contains the remedy: a sentence that says what to import.
 */
import ts from "typescript"
import type { Edition } from "./editions.js"

/**
 * The source text of `Checked<A, Remedy>`, the conditional type that detects the wrong version of Effect. Each
 * declaration file gets a private copy, because the compiler would write an exported name into the declarations of a
 * user's library. Effect 3 is recognized by its `getFiberRefs`. If no Effect is installed, the check passes, since no
 * other import would help.
 */
const guardTypes = ({ effect }: Edition) => `
// Beside Effect ${effect}, Checked<A, Remedy> is A. Beside another version, the compiler reports the remedy.
type EffectExport = keyof typeof import("effect/Effect");
type EffectVersion = string extends EffectExport ? ${effect} : "getFiberRefs" extends EffectExport ? 3 : 4;
type Checked<A, Remedy> = EffectVersion extends ${effect} ? A : WrongEdition<Remedy>;
interface WrongEdition<Remedy> { readonly remedy: Remedy }
export {};
`

/**
 * The source text of `CheckedClass`, the variant of `Checked` for a base class, which must remain a class. With the
 * wrong version of Effect, it is a class that refuses `new`, `instanceof` and `yield*`. It has the members of a
 * service's tag and of a schema, because the error for a missing member would not show the `Remedy` text.
 */
const classGuardTypes = ({ effect }: Edition) => `type CheckedClass<A, Remedy> = EffectVersion extends ${effect} ? A : {
    new (fields: WrongEdition<Remedy>): WrongEdition<Remedy>;
    [Symbol.hasInstance](value: WrongEdition<Remedy>): boolean;
    [Symbol.iterator](): Iterator<WrongEdition<Remedy>, WrongEdition<Remedy>>;
} & Record<Exclude<keyof TagAndSchema, typeof Symbol.iterator>, WrongEdition<Remedy>>;
type TagAndSchema = typeof import("effect/Scope").Scope & typeof import("effect/Schema").String;
`

/**
 * The type annotations of a declaration that are to be wrapped in `Checked`. For a function, this is the type of its
 * first parameter if that is required, because every call checks it, and otherwise the return type.
 */
const typesOf = (node: ts.Node): ReadonlyArray<ts.TypeNode | undefined> => {
  if (ts.isClassDeclaration(node)) {
    return node.members.filter((one) => ts.getCombinedModifierFlags(one) & ts.ModifierFlags.Static).flatMap(typesOf)
  }
  if (ts.isFunctionLike(node)) {
    const [first] = node.parameters
    return [first === undefined || first.questionToken || first.dotDotDotToken ? node.type : first.type]
  }
  const hasType = ts.isVariableDeclaration(node) || ts.isPropertyDeclaration(node)
  // The language allows `unique symbol` only as the whole type.
  return hasType && node.type?.getText() !== "unique symbol" ? [node.type] : []
}

/**
 * The text of a declaration file, with the type of each exported value wrapped in a check of the Effect version.
 * `values` maps the declarations of the exported values to the package's subpaths that export them.
 */
export const guarded = (
  source: ts.SourceFile,
  values: ReadonlyMap<ts.Node, ReadonlySet<string>>,
  edition: Edition
): string => {
  const constants = source.statements.filter(ts.isVariableStatement).flatMap((one) => one.declarationList.declarations)
  // The compiler declares the base of a class as a constant of this name.
  const baseOf = (node: ts.Node) =>
    constants.find(({ name }) => ts.isClassDeclaration(node) && name.getText() === `${node.name?.text}_base`)?.type

  const edits = [...constants, ...source.statements].flatMap((node) => {
    const subpaths = values.get(node)
    if (subpaths === undefined) return []
    const remedy = JSON.stringify(edition.remedy([...subpaths]))
    const by = (guard: string) => (type: ts.TypeNode | undefined) => (type ? [{ type, guard, remedy }] : [])
    return [...typesOf(node).flatMap(by("Checked")), ...by("CheckedClass")(baseOf(node))]
  })
  if (edits.length === 0) return source.text

  let text = source.text
  for (const { guard, remedy, type } of edits.sort((one, other) => other.type.pos - one.type.pos)) {
    text = `${text.slice(0, type.getStart())}${guard}<${type.getText()}, ${remedy}>${text.slice(type.end)}`
  }
  const hasClass = edits.some(({ guard }) => guard === "CheckedClass")
  return `${text}${guardTypes(edition)}${hasClass ? classGuardTypes(edition) : ""}`
}

/**
 * Removes the `Checked` and `CheckedClass` wrappers from a declaration file of the main package, for tools that read
 * how its types are written.
 */
export const unguarded = (text: string): string =>
  text.replace(/(?<=: )Checked(?:Class)?<(.*?), "(?:With|Needs) Effect [^"]*">/gs, "$1")
