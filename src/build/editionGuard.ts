/**
 * Makes the compiler refuse an edition beside the other version of Effect, and name the right import.
 *
 * `skipLibCheck` hides all errors in declarations, so the error must arise in the program. Each exported value gets a
 * conditional type. Beside the right Effect, that resolves to the value's own type and leaves no trace. Beside the
 * other, it resolves to a type that fits nothing, and whose name in the error is the remedy.
 */
import ts from "typescript"
import type { Edition } from "./editions.js"

/**
 * The conditional types. Each file has a private copy, because the compiler would write an exported name into the
 * declarations of a user's library. Only Effect 3 has `getFiberRefs`. Without any Effect, there is no remedy to name.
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
 * The base of a class must remain a class. This one refuses `new`, `instanceof` and `yield*`. It has the members of a
 * service's tag and of a schema, because the error for a missing member would not show the remedy.
 */
const classGuardTypes = ({ effect }: Edition) => `type CheckedClass<A, Remedy> = EffectVersion extends ${effect} ? A : {
    new (fields: WrongEdition<Remedy>): WrongEdition<Remedy>;
    [Symbol.hasInstance](value: WrongEdition<Remedy>): boolean;
    [Symbol.iterator](): Iterator<WrongEdition<Remedy>, WrongEdition<Remedy>>;
} & Record<Exclude<keyof TagAndSchema, typeof Symbol.iterator>, WrongEdition<Remedy>>;
type TagAndSchema = typeof import("effect/Scope").Scope & typeof import("effect/Schema").String;
`

/** The types of a declaration that get a guard. A required first argument is preferred, because every call checks it. */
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

/** The text of a declaration file, with a guard on each of the exported values. These come with their subpaths. */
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

/** A declaration file of the main package without its guards, for tools that read how its types are written. */
export const unguarded = (text: string): string =>
  text.replace(/(?<=: )Checked(?:Class)?<(.*?), "With Effect [^"]*">/gs, "$1")
