/**
 * Writes what an edition of a built package offers as statements that the compiler proves of each later one, in the words of its
 * declarations; `npx tsx test/released/recordDeclarations.ts FOLDER [root | v4]`.
 */
import { readFileSync, writeFileSync } from "node:fs"
import { join, resolve } from "node:path"
import process from "node:process"
import ts from "typescript"
import { unguarded } from "../../src/build/editionGuard.js"
import { editions, effect4In } from "./editions.ts"

/**
 * Lists of words that may get longer, because they tell what happened or what was chosen: a program that reads them has a branch
 * for words that it does not know. All other results keep their words.
 */
const growing =
  /^(FailureReason|MissReason|NotStoredReason|Outbox\/Kind|KeyError\.reason|Dialect|CacheEvent\.type|Monitor\.MonitorEvent\.kind|GhostDBConfig\.Settings\..*)$/

/** Interfaces that programs fill in. The package gives the others, and may add members to them. */
const options = /(Options|Tls)$/

/** Interfaces that the package gives and that programs also write themselves. */
const written = /^(GhostDBService|DataCommands|Transport\.Connections|Invalidations\.Invalidations)$/

const [folder = ".", chosen = "root"] = process.argv.slice(2)
if (chosen !== "root" && chosen !== "v4") throw new Error(`the editions are root and v4, not ${chosen}`)
const edition = editions[chosen]
const out = `test/released/${edition.record}`
const root = resolve(folder)
const manifest: {
  readonly version: string
  readonly exports: Readonly<Record<string, string | { readonly types: string }>>
} = JSON.parse(readFileSync(join(root, "package.json"), "utf8"))

const entries = Object.entries(manifest.exports).flatMap(([name, target]) =>
  typeof target === "string" || name.startsWith("./v4")
    ? []
    : [{ name: name.slice(2), file: join(root, target.types.replace("./dist", edition.built)) }]
)
const host = ts.createCompilerHost({})
host.readFile = (file) =>
  file.startsWith(join(root, "dist")) ? unguarded(readFileSync(file, "utf8")) : ts.sys.readFile(file)
const program = ts.createProgram(
  entries.map(({ file }) => file),
  {
    module: ts.ModuleKind.NodeNext,
    target: ts.ScriptTarget.ES2022,
    strict: true,
    skipLibCheck: true,
    paths: chosen === "v4" ? effect4In(root) : {}
  },
  host
)
const checker = program.getTypeChecker()

const originOf = (symbol: ts.Symbol) =>
  symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol

const declarationsOf = (symbol: ts.Symbol) =>
  (symbol.declarations ?? []).filter((one) => one.getSourceFile().fileName.startsWith(join(root, "dist")))

// The exports, each with the first path that leads to it.

const paths = new Map<ts.Symbol, string>()

/** Those that programs can use as values. */
const values = new Set<ts.Symbol>()

const isValue = (exported: ts.Symbol) =>
  (originOf(exported).flags & ts.SymbolFlags.Value) !== 0 &&
  exported.declarations?.some(ts.isTypeOnlyImportOrExportDeclaration) !== true

const collect = (path: string, module: ts.Symbol): void => {
  for (const exported of checker.getExportsOfModule(module)) {
    const symbol = originOf(exported)
    if (isValue(exported)) values.add(symbol)
    if (symbol.flags & ts.SymbolFlags.ValueModule) collect(`${path}.${exported.name}`, symbol)
    else if (!paths.has(symbol)) paths.set(symbol, `${path}.${exported.name}`)
  }
}

const modules = entries.map(({ file, name }) => {
  const source = program.getSourceFile(file)
  const module = source && checker.getSymbolAtLocation(source)
  if (module === undefined) throw new Error(`${file} is not a module: build the package first`)
  const path = `ghostdb${name}`
  collect(path, module)
  return { path, specifier: join(edition.name, name), exports: checker.getExportsOfModule(module) }
})

/** `Client.make`; for what only an entry point of its own has, `KeyValueStore/make`. */
const shown = (path: string) => path.replace(/^ghostdb\./, "").replace(/^ghostdb(\w+)\./, "$1/")

// The text of a type, with each of the package's names replaced by its path.

const imports = new Map<string, string>()

const nameText = (name: ts.Node): string => {
  const symbol = checker.getSymbolAtLocation(name)
  const path = symbol && paths.get(originOf(symbol))
  if (path !== undefined) return path
  if (ts.isQualifiedName(name)) return `${nameText(name.left)}.${name.right.text}`
  const declaration = symbol?.declarations?.[0]
  if (declaration && (ts.isNamespaceImport(declaration) || ts.isImportSpecifier(declaration))) {
    const specifier = ts.findAncestor(declaration, ts.isImportDeclaration)?.moduleSpecifier.getText() ?? ""
    if (specifier.startsWith('".')) throw new Error(`${name.getText()} of ${specifier} is not exported`)
    const clause = declaration.getText().replace(/^type /, "")
    const imported = ts.isNamespaceImport(declaration) ? clause : `{ ${clause} }`
    imports.set(name.getText(), `import type ${imported} from ${specifier}`)
  }
  return name.getText()
}

/** The alias behind a name that the package uses, but does not export. */
const unexported = (name: ts.Node): ts.TypeAliasDeclaration | undefined => {
  const symbol = checker.getSymbolAtLocation(name)
  if (symbol === undefined || paths.has(originOf(symbol))) return undefined
  return declarationsOf(originOf(symbol)).find(ts.isTypeAliasDeclaration)
}

/** Whether a type is conditional, also behind a name that the package does not export. */
const isConditional = (type: ts.TypeNode): boolean =>
  ts.isConditionalTypeNode((ts.isTypeReferenceNode(type) && unexported(type.typeName)?.type) || type)

/** Schemas of words that have a name, by their text: elsewhere they may be written out. */
const schemas = new Map<string, string>()

/** The texts of the type arguments of an alias that is being written out, by the names of its parameters. */
type Bindings = ReadonlyMap<string, string>

/** The type that a reference to an unexported alias stands for. */
const expanded = (alias: ts.TypeAliasDeclaration, { typeArguments }: ts.TypeReferenceNode, outer: Bindings): string => {
  const own = new Map<string, string>()
  for (const [at, { default: fallback, name }] of (alias.typeParameters ?? []).entries()) {
    const given = typeArguments?.[at]
    const argument = given ? textWith(given, outer) : fallback && textWith(fallback, own)
    if (argument) own.set(name.text, /^[\w.]+$/.test(argument) ? argument : `(${argument})`)
  }
  return `(${textWith(alias.type, own)})`
}

const text = (node: ts.Node): string => textWith(node, new Map())

const textWith = (node: ts.Node, bindings: Bindings): string => {
  const source = node.getSourceFile()
  let written = ""
  let at = node.getStart(source)
  const replace = (part: ts.Node, replacement: string) => {
    written += source.text.slice(at, part.getStart(source)) + replacement
    at = part.end
  }
  const visit = (inner: ts.Node): void => {
    const schema = inner === node ? undefined : schemas.get(inner.getText())
    if (schema !== undefined) {
      replace(inner, `typeof ${schema}`)
      return
    }
    if (ts.isTypeReferenceNode(inner)) {
      const alias = unexported(inner.typeName)
      const whole = alias ? expanded(alias, inner, bindings) : bindings.get(inner.getText())
      if (whole !== undefined) {
        replace(inner, whole)
        return
      }
      replace(inner.typeName, nameText(inner.typeName))
    }
    if (ts.isTypeQueryNode(inner)) replace(inner.exprName, nameText(inner.exprName))
    if (ts.isExpressionWithTypeArguments(inner)) replace(inner.expression, nameText(inner.expression))
    ts.forEachChild(inner, visit)
  }
  visit(node)
  return (written + source.text.slice(at, node.end)).replace(/\/\*\*.*?\*\/\s*/gs, "").replace(/\s+/g, " ")
}

/** The words that a type stands for, which it may derive from other types; undefined if it is not one of words. */
const wordsOf = (node: ts.Node): string | undefined => {
  const type = checker.getTypeAtLocation(node)
  const word = ts.TypeFlags.StringLiteral | ts.TypeFlags.TemplateLiteral
  const parts = type.isUnion() ? type.types : [type]
  if (!parts.every(({ flags }) => (flags & word) !== 0)) return undefined
  const format = ts.TypeFormatFlags.InTypeAlias | ts.TypeFormatFlags.NoTruncation
  return parts.map((part) => checker.typeToString(part, undefined, format)).join(" | ")
}

// Which types the package gives, and which it takes.

type Way = "given" | "taken"
const ways = new Map<ts.Symbol, Set<Way>>()

const mark = (symbol: ts.Symbol, found: Way): void => {
  const path = shown(paths.get(symbol) ?? "")
  const isInterface = (symbol.flags & ts.SymbolFlags.Interface) !== 0
  const way = !isInterface || written.test(path) ? found : options.test(path) ? "taken" : "given"
  const known = ways.get(symbol) ?? new Set()
  if (known.has(way)) return
  ways.set(symbol, known.add(way))
  for (const declaration of declarationsOf(symbol)) if (!ts.isVariableDeclaration(declaration)) follow(declaration, way)
}

const follow = (node: ts.Node, way: Way): void => {
  const other = way === "given" ? "taken" : "given"
  if (ts.isTypeParameterDeclaration(node)) return
  if (ts.isParameter(node)) {
    if (node.type) follow(node.type, other)
    return
  }
  if (ts.isTypeReferenceNode(node) || ts.isExpressionWithTypeArguments(node)) {
    const symbol = checker.getSymbolAtLocation(ts.isTypeReferenceNode(node) ? node.typeName : node.expression)
    if (symbol && paths.has(originOf(symbol))) mark(originOf(symbol), way)
    // A program may provide a service of its own.
    if (/^Context\.\w+Class/.test(node.getText())) for (const one of node.typeArguments ?? []) follow(one, other)
  }
  ts.forEachChild(node, (child) => follow(child, way))
}

// The statements.

const statements: Array<string> = []

interface Generic {
  readonly typeParameters?: ts.NodeArray<ts.TypeParameterDeclaration> | undefined
}

const declared = ({ typeParameters = ts.factory.createNodeArray() }: Generic) =>
  typeParameters.length === 0 ? "" : `<${typeParameters.map(text).join(", ")}>`

const applied = ({ typeParameters = ts.factory.createNodeArray() }: Generic) =>
  typeParameters.length === 0 ? "" : `<${typeParameters.map(({ name }) => name.text).join(", ")}>`

const state = (name: string, statement: string, generic: Generic = {}) => {
  const parameters = declared(generic)
  statements.push(`  ${JSON.stringify(shown(name))}: ${parameters === "" ? "" : `${parameters}() => `}${statement}`)
}

/** A parameter; one that is taken apart has no name in a type. */
const parameter = (node: ts.ParameterDeclaration, at: number): string =>
  ts.isIdentifier(node.name) || node.type === undefined
    ? text(node)
    : `_${at}${node.questionToken ? "?" : ""}: ${text(node.type)}`

/** With how many arguments a function can be called. */
const counts = (parameters: ReadonlyArray<ts.ParameterDeclaration>): string => {
  const least = parameters.filter(({ questionToken }) => questionToken === undefined).length
  return Array.from({ length: parameters.length - least + 1 }, (_, more) => least + more).join(" | ")
}

/** Whether a parameter is a rest that takes no argument, and only selects an overload by its conditional type. */
const selectsOverload = ({ dotDotDotToken, type }: ts.ParameterDeclaration) =>
  dotDotDotToken !== undefined && type !== undefined && isConditional(type)

/** A value of this type is given. */
const given = (name: string, type: ts.Node, current: string, generic?: Generic) => {
  if (ts.isFunctionTypeNode(type) || ts.isMethodDeclaration(type) || ts.isFunctionDeclaration(type)) {
    const parameters = type.parameters.filter((one) => !selectsOverload(one))
    const released = `${declared(type)}(${parameters.map(parameter).join(", ")}) => ${type.type ? text(type.type) : "any"}`
    // A function with a rest parameter has no number of arguments to keep.
    const hasRest = parameters.some(({ dotDotDotToken }) => dotDotDotToken !== undefined)
    state(
      name,
      hasRest ? `Gives<${released}, ${current}>` : `Calls<${released}, ${current}, ${counts(parameters)}>`,
      generic
    )
  } else state(name, `Gives<${text(type)}, ${current}>`, generic)
}

const members = (path: string, symbol: ts.Symbol, node: ts.InterfaceDeclaration) => {
  const type = `${path}${applied(node)}`
  // Members with other names are texts for those who read the compiler's errors.
  const named = node.members.filter(ts.isPropertySignature).filter(({ name }) => ts.isIdentifier(name))
  for (const { name, questionToken, type: value } of named) {
    if (value === undefined) continue
    const key = JSON.stringify(name.getText())
    const member = `${path}.${name.getText()}`
    const released = `{ readonly ${name.getText()}${questionToken ? "?" : ""}: ${text(value)} }`
    const grows = growing.test(shown(member))
    const isGiven = ways.get(symbol)?.has("given") === true && !grows
    if (isGiven && questionToken === undefined) given(member, value, `${type}[${key}]`, node)
    else if (isGiven) state(member, `Gives<(${text(value)}) | undefined, ${type}[${key}]>`, node)
    if (ways.get(symbol)?.has("taken") === true || grows) {
      state(isGiven ? `${member}, taken` : member, `Takes<Pick<${type}, ${key}>, ${released}>`, node)
    }
  }
  if (ways.get(symbol)?.has("taken") !== true) return
  const required = named
    .filter(({ questionToken }) => questionToken === undefined)
    .map(({ name }) => `"${name.getText()}"`)
  const inherited = (node.heritageClauses ?? []).flatMap(({ types }) => types.map(text))
  const enough = [`Pick<${type}, ${required.join(" | ") || "never"}>`, ...inherited].join(" & ")
  state(`${path} needs no more`, `Takes<${type}, ${enough}>`, node)
}

/** The fields of an error of `Schema`. In Effect 3 they are an argument of its base, and in Effect 4 one of a struct. */
const fieldsOf = ({ typeArguments, typeName }: ts.TypeReferenceNode) => {
  const [, struct, fields] = typeArguments ?? []
  if (fields && ts.isIntersectionTypeNode(fields)) {
    return { fields, literals: fields.types.filter(ts.isTypeLiteralNode), input: "Schema.Struct.Constructor" }
  }
  if (typeName.getText() !== "Schema.Class" || !struct || !ts.isTypeReferenceNode(struct)) return undefined
  const [tag, own] = struct.typeName.getText() === "Schema.TaggedStruct" ? (struct.typeArguments ?? []) : []
  if (own === undefined || !ts.isTypeLiteralNode(own)) return undefined
  return { fields: own, literals: [own], input: "Schema.Struct.MakeIn", tag }
}

/** What a class has from its base: the service of a tag, or the fields of an error. */
const base = (path: string, declaration: ts.ClassDeclaration): ts.TypeNode | undefined => {
  const expression = declaration.heritageClauses?.[0]?.types[0]?.expression
  const variable = expression && checker.getSymbolAtLocation(expression)?.valueDeclaration
  const type = variable && ts.isVariableDeclaration(variable) ? variable.type : undefined
  if (type === undefined || !ts.isTypeReferenceNode(type)) return type
  const found = fieldsOf(type)
  if (found === undefined) {
    state(path, `Gives<${text(type)}, typeof ${path}>`)
    return type
  }
  imports.set("Schema", 'import type * as Schema from "effect/Schema"')
  const { fields, input, literals, tag } = found
  state(`${path}, made by new`, `Takes<ConstructorParameters<typeof ${path}>[0], ${input}<${text(fields)}>>`)
  if (tag) state(`${path}._tag`, `Gives<${text(tag)}, ${path}["_tag"]>`)
  for (const field of literals.flatMap(({ members }) => [...members])) {
    const name = `${path}.${field.name?.getText()}`
    const [released, current] = [`Schema.Struct.Type<{ ${text(field)} }>`, `Pick<${path}, "${field.name?.getText()}">`]
    state(name, growing.test(shown(name)) ? `Takes<${current}, ${released}>` : `Gives<${released}, ${current}>`)
  }
  return type
}

const isStatic = (member: ts.ClassElement) =>
  ts.canHaveModifiers(member) && ts.getModifiers(member)?.some(({ kind }) => kind === ts.SyntaxKind.StaticKeyword)

/**
 * The name of a signature that has so many overloads after it. The last one keeps the plain name, since a function had
 * that before it got others.
 */
const overloadName = (path: string, later: number) => (later === 0 ? path : `${path}, overload ${later}`)

const all = [...paths].flatMap(([symbol, path]) =>
  declarationsOf(symbol)
    .filter((node) => values.has(symbol) || ts.isInterfaceDeclaration(node) || ts.isTypeAliasDeclaration(node))
    .map((node) => ({ symbol, path, node }))
)
for (const { node, path } of all) {
  if (!ts.isVariableDeclaration(node) || node.type === undefined) continue
  follow(node.type, "given")
  if (/^Schema\.Literals?</.test(node.type.getText())) schemas.set(node.type.getText(), path)
}
for (const [at, { node, path }] of all.entries()) {
  if (ts.isFunctionDeclaration(node)) {
    follow(node, "given")
    const later = all.slice(at + 1).filter((other) => other.path === path && ts.isFunctionDeclaration(other.node))
    given(overloadName(path, later.length), node, `typeof ${path}`)
  }
  if (ts.isVariableDeclaration(node) && node.type && node.type.getText() !== "unique symbol") {
    const words =
      schemas.has(node.type.getText()) && ts.isTypeReferenceNode(node.type) ? node.type.typeArguments?.[0] : undefined
    if (words) state(path, `Takes<${path}, ${ts.isTypeOperatorNode(words) ? `(${text(words)})` : text(words)}[number]>`)
    else given(path, node.type, `typeof ${path}`)
  }
  if (!ts.isClassDeclaration(node)) continue
  const type = base(path, node)
  if (type) follow(type, "given")
  const statics = node.members.filter(isStatic)
  for (const [at, member] of statics.entries()) {
    follow(member, "given")
    const name = member.name?.getText()
    const value = ts.isPropertyDeclaration(member) ? member.type : member
    const later = statics.slice(at + 1).filter((other) => other.name?.getText() === name).length
    if (value) given(overloadName(`${path}.${name}`, later), value, `(typeof ${path})["${name}"]`)
  }
}

for (const { node, path, symbol } of all) {
  if (ts.isInterfaceDeclaration(node)) {
    mark(symbol, "given")
    members(path, symbol, node)
  }
  // The programs in this folder show what conditional types accept and refuse.
  if (!ts.isTypeAliasDeclaration(node) || isConditional(node.type) || schemas.has(node.type.getText())) continue
  if (text(node.type).startsWith(`typeof ${path}`)) continue
  const [type, released] = [`${path}${applied(node)}`, wordsOf(node) ?? text(node.type)]
  const isGiven = ways.get(symbol)?.has("given") === true && !growing.test(shown(path))
  if (isGiven) state(`${path}, given`, `Gives<${released}, ${type}>`, node)
  if (!isGiven || ways.get(symbol)?.has("taken") === true) state(`${path}, taken`, `Takes<${type}, ${released}>`, node)
}

const used = modules.filter(({ path }) => [...paths.values()].some((one) => one.startsWith(`${path}.`)))
writeFileSync(
  out,
  `/** What ${edition.name} ${manifest.version} offers. Written by recordDeclarations.ts; README.md explains it. */
${[...imports.values()].sort().join("\n")}
${used.map(({ path, specifier }) => `import type * as ${path} from "${specifier}"`).join("\n")}
import type { Calls, Gives, Takes } from "./promise.js"

${modules
  .map(({ exports, path, specifier }) => {
    const names = exports.map((one) => `${isValue(one) ? "" : "type "}${one.name} as ${path}_${one.name}`).sort()
    return `export { ${names.join(", ")} } from "${specifier}"`
  })
  .join("\n")}

export interface Released {
${statements.join("\n")}
}
`
)
console.log(`${out}: ${statements.length} statements`)
