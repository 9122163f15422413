/**
 * Rewrites a module for Effect 4: its imports, its uses of the imported members, calls whose shape has changed, and the
 * examples in its comments. Reports a problem for code that Effect 4 does not support and no rule covers.
 */
import { posix } from "node:path"
import ts from "typescript"
import { calls } from "./calls.js"
import * as httpApi from "./httpApi.js"
import * as rules from "./rules.js"
import type { Surface } from "./Surface.js"

/** Code that could not be rewritten, and its position. */
export interface Problem {
  readonly file: string
  /** Starts at 1. */
  readonly line: number
  readonly message: string
}

/** The helpers that the rewrite rules in `calls.ts` and `httpApi.ts` can use. */
export interface Context {
  /** The rewritten text of a node, without the comments before it. */
  readonly text: (node: ts.Node) => string
  /** The local name of a module. Adds an import if there is none. */
  readonly namespace: (module: string, isType?: boolean) => string
  /** The module of Effect 3 and its member that an expression names, if it names one. */
  readonly targetOf: (node: ts.Node) => { readonly module: string; readonly member: string } | undefined
  /** Records a problem at a node that no rule can rewrite, and returns the node's original text. */
  readonly fail: (node: ts.Node, message: string) => string
}

interface Namespace {
  readonly module: string
  readonly local: string
  /** How the file uses it: as a value, only as a type, or not at all. */
  use: "value" | "type" | undefined
}

const isRewritten = (module: string) =>
  module !== "effect-ghostdb" &&
  !module.startsWith("effect-ghostdb/") &&
  /^(effect|@effect\/(platform|platform-node|experimental|opentelemetry|sql))(\/|$)/.test(module)

/** Looks a name up in a table of rules, and ignores inherited properties such as `constructor`. */
const of = <A>(table: Readonly<Record<string, A>>, name: string): A | undefined =>
  Object.hasOwn(table, name) ? table[name] : undefined

/** The last segment of a module's path, which this project uses as the name of its namespace. */
const nameOf = (module: string) => module.slice(module.lastIndexOf("/") + 1)

/** Whether a node is in a position where only its type matters. */
const isInType = (node: ts.Node): boolean => {
  for (let at = node; at.parent !== undefined; at = at.parent) {
    if (ts.isTypeNode(at) && !ts.isExpressionWithTypeArguments(at)) return true
    if (ts.isExpressionWithTypeArguments(at)) return ts.isInterfaceDeclaration(at.parent.parent)
    if (ts.isStatement(at) || ts.isExpression(at.parent)) return false
  }
  return false
}

class Rewriter implements Context {
  readonly problems: Array<Problem> = []
  /** Namespaces by module, in the order of their imports. */
  private readonly namespaces = new Map<string, Namespace>()
  /** The module of Effect 3 that a local name refers to. */
  private readonly locals = new Map<string, string>()
  /** The member of a module of Effect 3 that a local name refers to. */
  private readonly imported = new Map<string, { readonly module: string; readonly member: string }>()
  private readonly source: ts.SourceFile
  private readonly isBarrel: boolean
  private readonly isApi: boolean
  private readonly readsResults: boolean

  constructor(
    private readonly file: string,
    private readonly code: string,
    private readonly surface: Surface
  ) {
    this.source = ts.createSourceFile(file, code, ts.ScriptTarget.Latest, true)
    const imports = this.source.statements.filter(ts.isImportDeclaration)
    this.isBarrel = imports.some(({ moduleSpecifier }) => rules.barrels.has(this.raw(moduleSpecifier).slice(1, -1)))
    for (const declaration of imports) this.readImport(declaration)
    this.isApi = [...this.locals.values()].some((module) => module.startsWith("@effect/platform/HttpApi"))
    // A file may read an Either by its tag, without importing the module.
    this.readsResults = [...this.locals.values()].includes("effect/Either") || /_tag [!=]== "(Left|Right)"/.test(code)
  }

  run(): string {
    const { statements } = this.source
    const parts = statements.map((statement) => (this.isImport(statement) ? "" : this.full(statement)))
    const end = this.comments(this.code.slice(statements.at(-1)?.end ?? 0))
    // The rewritten imports are put where the first original one was, so that the comment at the top of the file stays
    // there.
    const first = statements.find((statement) => this.isImport(statement))
    const at = first === undefined ? 0 : statements.indexOf(first)
    const before = first === undefined ? "" : this.comments(this.code.slice(first.pos, first.getStart(this.source)))
    const [text, body] = [this.importsText(), parts.slice(at).join("")]
    const gap = text === "" || body.startsWith("\n") ? "" : "\n"
    return `${parts.slice(0, at).join("")}${before}${text}${gap}${body}${end}`
  }

  readonly text = (node: ts.Node): string => {
    return this.full(node).slice(this.comments(this.code.slice(node.pos, node.getStart(this.source))).length)
  }

  namespace(module: string, isType = false): string {
    let found = this.namespaces.get(module)
    if (found === undefined) {
      found = { module, local: nameOf(module), use: undefined }
      this.namespaces.set(module, found)
    }
    if (!isType) found.use = "value"
    else found.use ??= "type"
    return found.local
  }

  fail(node: ts.Node, message: string): string {
    const line = this.source.getLineAndCharacterOfPosition(node.getStart(this.source)).line + 1
    this.problems.push({ file: this.file, line, message })
    return this.raw(node)
  }

  private raw(node: ts.Node): string {
    return this.code.slice(node.getStart(this.source), node.end)
  }

  private isImport(statement: ts.Statement): boolean {
    return ts.isImportDeclaration(statement) && isRewritten(this.raw(statement.moduleSpecifier).slice(1, -1))
  }

  private readImport(declaration: ts.ImportDeclaration): void {
    const module = this.raw(declaration.moduleSpecifier).slice(1, -1)
    const bindings = declaration.importClause?.namedBindings
    if (!isRewritten(module) || bindings === undefined) return
    if (ts.isNamespaceImport(bindings)) {
      this.readNamespace(module, bindings.name.text)
      return
    }
    for (const { name, propertyName } of bindings.elements) {
      const member = (propertyName ?? name).text
      if (rules.barrels.has(module)) this.readNamespace(`${module}/${member}`, name.text)
      else this.imported.set(name.text, { module, member })
    }
  }

  private readNamespace(module: string, local: string): void {
    this.locals.set(local, module)
    const target = this.moduleOf(module)
    // Effect 4 lacks this module, so no import is registered here. Its members may have moved to other modules, which
    // are imported where a member is used.
    if (target === undefined) return
    // A custom local name is kept. A namespace that was named after the old module is renamed after the new one.
    const name = local === nameOf(module) && !target.startsWith("fast-check") ? nameOf(target) : local
    if (!this.namespaces.has(target)) this.namespaces.set(target, { module: target, local: name, use: undefined })
  }

  /** The module of Effect 4 that replaces a module. */
  private moduleOf(module: string): string | undefined {
    const own = this.file.startsWith("test/") ? of(rules.testModules, module) : undefined
    const target = own ?? of(rules.modules, module) ?? module
    return rules.unchecked.has(target) || this.surface.exportsOf(target) !== undefined ? target : undefined
  }

  /** The rewritten text of a node, including the comments before it. */
  private full(node: ts.Node): string {
    const start = node.getStart(this.source)
    const rewritten = this.rewritten(node)
    if (rewritten !== undefined) return this.comments(this.code.slice(node.pos, start)) + rewritten
    let text = ""
    let at = node.pos
    ts.forEachChild(node, (child) => {
      text += this.comments(this.code.slice(at, child.pos)) + this.full(child)
      at = child.end
    })
    const isLeaf = at === node.pos
    if (isLeaf) return this.comments(this.code.slice(node.pos, start)) + this.code.slice(start, node.end)
    return text + this.comments(this.code.slice(at, node.end))
  }

  private rewritten(node: ts.Node): string | undefined {
    const ofApi = this.isApi ? httpApi.rewritten(node, this) : undefined
    if (ofApi !== undefined) return ofApi
    if (ts.isCallExpression(node) && ts.isPropertyAccessExpression(node.expression)) {
      const method = of(rules.methods, node.expression.name.text)
      if (method !== undefined && this.targetOf(node.expression) === undefined) {
        const args = [
          node.expression.expression,
          ...node.arguments.filter((argument) => !this.isDropped(argument))
        ].map(this.text)
        return `${this.name(method, false)}(${args.join(", ")})`
      }
    }
    if (
      ts.isCallExpression(node) ||
      ts.isNewExpression(node) ||
      ts.isTypeReferenceNode(node) ||
      ts.isExpressionWithTypeArguments(node)
    ) {
      const callee = ts.isTypeReferenceNode(node) ? node.typeName : node.expression
      const isCall = ts.isCallExpression(node) || ts.isNewExpression(node)
      const dropped = isCall ? this.withoutDropped(node) : undefined
      if (dropped !== undefined) return dropped
      const target = this.targetOf(callee)
      const rule = target && of(calls, `${target.module}#${target.member}`)
      if (rule !== undefined) return rule(node, this)
      // This handles curried forms, such as `Context.Tag("id")<Self, Shape>()` and
      // `class A extends Request.TaggedClass("A")<B, C, D>`. The keys of their rules end with `()`.
      const inner = ts.isCallExpression(callee) ? this.targetOf(callee.expression) : undefined
      const curried = inner && of(calls, `${inner.module}#${inner.member}()`)
      if (curried !== undefined) return curried(node, this)
    }
    if (ts.isPropertyAccessExpression(node) || ts.isQualifiedName(node)) return this.access(node)
    if (ts.isStringLiteral(node)) {
      const text =
        of(rules.modules, node.text) ??
        of(rules.texts, node.text) ??
        (this.readsResults ? of(rules.resultTags, node.text) : undefined)
      return text === undefined ? undefined : JSON.stringify(text)
    }
    if (ts.isIdentifier(node)) return this.identifier(node)
    if (ts.isObjectLiteralExpression(node)) return this.withoutOptions(node)
    if (ts.isPropertyAssignment(node) && ts.isIdentifier(node.name)) {
      const assignment = of(rules.assignments, this.raw(node))
      if (assignment !== undefined) return assignment
      const name =
        of(rules.texts, node.name.text) ?? (this.readsResults ? of(rules.resultOptions, node.name.text) : undefined)
      if (name !== undefined) return `${name}: ${this.text(node.initializer)}`
    }
    return undefined
  }

  private isDropped(argument: ts.Expression): boolean {
    const target = this.targetOf(argument)
    return target !== undefined && rules.dropped.has(`${target.module}#${target.member}`)
  }

  /** Rewrites a call that has an argument that Effect 4 does not take. */
  private withoutDropped(node: ts.CallExpression | ts.NewExpression): string | undefined {
    const all = node.arguments ?? ts.factory.createNodeArray<ts.Expression>()
    if (!all.some((argument) => this.isDropped(argument))) return undefined
    const generics =
      node.typeArguments === undefined ? "" : `<${node.typeArguments.map((type) => this.text(type)).join(", ")}>`
    const rest = all.filter((argument) => !this.isDropped(argument)).map((argument) => this.text(argument))
    return `${ts.isNewExpression(node) ? "new " : ""}${this.text(node.expression)}${generics}(${rest.join(", ")})`
  }

  /** An object literal without the options that Effect 4 does not have. */
  private withoutOptions(node: ts.ObjectLiteralExpression): string | undefined {
    const isKept = ({ name }: ts.ObjectLiteralElementLike) =>
      name === undefined || !ts.isIdentifier(name) || !rules.options.has(name.text)
    if (node.properties.every(isKept)) return undefined
    return `{ ${node.properties.filter(isKept).map(this.text).join(", ")} }`
  }

  /** The member that an expression or a type refers to, if it belongs to a namespace: `Effect.fn`, `Effect.Effect.Success`. */
  targetOf(node: ts.Node): { readonly module: string; readonly member: string } | undefined {
    if (ts.isIdentifier(node)) return this.imported.get(node.text)
    const [left, right] = ts.isPropertyAccessExpression(node)
      ? [node.expression, node.name]
      : ts.isQualifiedName(node)
        ? [node.left, node.right]
        : []
    if (left === undefined || right === undefined) return undefined
    if (ts.isIdentifier(left)) {
      const module = this.locals.get(left.text)
      return module === undefined ? undefined : { module, member: right.text }
    }
    const outer = this.targetOf(left)
    if (outer === undefined) return undefined
    const nested = { module: outer.module, member: `${outer.member}.${right.text}` }
    return of(rules.members, nested.module)?.[nested.member] === undefined ? undefined : nested
  }

  private access(node: ts.PropertyAccessExpression | ts.QualifiedName): string | undefined {
    const target = this.targetOf(node)
    if (target !== undefined) return this.member(node, target)
    if (ts.isQualifiedName(node)) return undefined
    // In Effect 4, a class made from `Effect.Service` has no `Default` layer, so the layer is built from its `make`.
    if (node.name.text === "Default" && ts.isIdentifier(node.expression)) {
      return `${this.name("effect/Layer#effect", false)}(${node.expression.text}, ${node.expression.text}.make)`
    }
    const path = of(rules.paths, this.raw(node))
    if (path !== undefined) return path
    const name =
      of(rules.properties, node.name.text) ?? (this.readsResults ? of(rules.results, node.name.text) : undefined)
    if (name === undefined) return undefined
    const between = this.code.slice(node.expression.end, node.name.getStart(this.source))
    return `${this.text(node.expression)}${between}${name}`
  }

  private identifier(node: ts.Identifier): string | undefined {
    const parent = node.parent
    const isName =
      (ts.isPropertyAccessExpression(parent) && parent.name === node) ||
      (ts.isQualifiedName(parent) && parent.right === node) ||
      ((ts.isPropertyAssignment(parent) || ts.isPropertySignature(parent)) && parent.name === node) ||
      (ts.isParameter(parent) && parent.name === node)
    if (isName) return undefined
    const imported = this.imported.get(node.text)
    if (imported !== undefined) return this.member(node, imported)
    const module = this.locals.get(node.text)
    if (module === undefined) return undefined
    const target = this.moduleOf(module)
    return target === undefined ? this.fail(node, `${module} is gone`) : this.namespace(target, isInType(node))
  }

  private member(node: ts.Node, { member, module }: { readonly module: string; readonly member: string }): string {
    if (of(calls, `${module}#${member}`) !== undefined) {
      const value = of(rules.values, `${module}#${member}`)
      if (value === undefined) return this.fail(node, `no rule for ${nameOf(module)}.${member} outside of a call`)
      return this.name(value, isInType(node))
    }
    const expression = of(rules.expressions, `${module}#${member}`)
    if (expression !== undefined) return this.name(expression, false)
    const rule = of(of(rules.members, module) ?? {}, member) ?? member
    const [path, name] = rule.includes("#") ? rule.split("#") : [this.moduleOf(module), rule]
    const first = name?.split(".")[0] ?? ""
    if (path === undefined || (!rules.unchecked.has(path) && this.surface.exportsOf(path)?.has(first) !== true)) {
      return this.fail(node, `no rule for ${nameOf(module)}.${member}, which Effect 4 does not have`)
    }
    const left = this.namespace(path, isInType(node))
    const dot = ts.isPropertyAccessExpression(node)
      ? this.code.slice(node.expression.end, node.name.getStart(this.source))
      : "."
    return `${left}${dot}${name}`
  }

  /** The local name of a member, given as `effect/Clock#Clock`. */
  private name(path: string, isType: boolean): string {
    const [module = "", name = ""] = path.split("#")
    return `${this.namespace(module, isType)}.${name}`
  }

  /**
   * The import statements for the modules that the rewritten code uses. They import from a barrel such as `effect` if
   * the original file did, and are `import * as` statements otherwise.
   */
  private importsText(): string {
    const used = [...this.namespaces.values()].filter(({ use }) => use !== undefined)
    const lines = used.map((namespace) => {
      const { local, module, use } = namespace
      const barrel = module.slice(0, module.lastIndexOf("/"))
      const name = nameOf(module)
      const type = use === "type" ? "type " : ""
      return this.isBarrel && rules.isBarrelled(module)
        ? { barrel, item: `${type}${name === local ? name : `${name} as ${local}`}`, module }
        : { barrel: undefined, item: `import ${type}* as ${local} from "${this.path(module)}"`, module }
    })
    const barrels = new Map<string, Array<string>>()
    for (const { barrel, item } of lines) {
      if (barrel !== undefined) barrels.set(barrel, [...(barrels.get(barrel) ?? []), item])
    }
    return [
      ...lines.filter(({ barrel }) => barrel === undefined).map(({ item }) => item),
      ...[...barrels].map(([barrel, items]) =>
        items.every((item) => item.startsWith("type "))
          ? `import type { ${items.map((item) => item.slice(5)).join(", ")} } from "${barrel}"`
          : `import { ${items.join(", ")} } from "${barrel}"`
      )
    ].join("\n")
  }

  /** The path by which a file imports a module: relative for modules of this package, such as `~/core/runtime/Lacking`. */
  private path(module: string): string {
    if (!module.startsWith("~/")) return module
    const path = posix.relative(posix.dirname(this.file), module.replace("~", "src"))
    return `${path.startsWith(".") ? path : `./${path}`}.js`
  }

  /** Rewrites the text between two nodes. The examples in its comments are rewritten as modules. */
  private comments(text: string): string {
    if (!text.includes("//") && !text.includes("/*")) return text
    return this.examples(text)
  }

  private examples(text: string): string {
    return text.replace(/^( *\* )@example\n(.*?)(?=^ *\*\/$|^ *\* @)/gms, (_, margin: string, lines: string) => {
      const code = lines.replace(/^ *\* ?/gm, "")
      const { problems, text } = rewrite(this.file, code, this.surface)
      this.problems.push(...problems)
      const body = text.replace(/\n$/, "").split("\n")
      return `${margin}@example\n${body.map((line) => `${margin}${line}`.trimEnd()).join("\n")}\n`
    })
  }
}

/** A module for Effect 4, with the code in it that has no rule. */
export interface Rewritten {
  readonly text: string
  readonly problems: ReadonlyArray<Problem>
}

/** Rewrites the text of a module. Problems include the file's name. */
export const rewrite = (file: string, code: string, surface: Surface): Rewritten => {
  const rewriter = new Rewriter(file, code, surface)
  const text = rewriter.run()
  return { text, problems: rewriter.problems }
}
