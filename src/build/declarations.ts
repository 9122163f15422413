/**
 * Chooses the declaration files to publish, and adapts them to users' projects, which may lack the optional peer
 * dependencies or have the other major version of Effect.
 */
import { join, relative } from "node:path"
import ts from "typescript"
import { guarded } from "./editionGuard.js"
import { type Edition, entryPoints } from "./editions.js"

/**
 * A TypeScript program of the declaration files of `modules`, and of those in `folder` that they import directly or
 * indirectly. The declarations of other packages are not read.
 */
const programOf = (folder: string, modules: ReadonlyArray<string>): ts.Program => {
  const options = { module: ts.ModuleKind.Preserve, noLib: true, types: [] }
  const host = ts.createCompilerHost(options, true)
  const fileExists = (file: string) => !relative(folder, file).startsWith("..") && host.fileExists(file)
  const files = modules.map((module) => join(folder, `${module}.d.ts`))
  return ts.createProgram(files, options, { ...host, fileExists, jsDocParsingMode: ts.JSDocParsingMode.ParseNone })
}

/**
 * Maps the declaration of each exported value to the subpaths of the package, such as `/Redis`, that export it, either
 * directly or as a member of a namespace.
 */
const exportedValues = (folder: string, program: ts.Program): ReadonlyMap<ts.Node, ReadonlySet<string>> => {
  const checker = program.getTypeChecker()
  const values = new Map<ts.Node, Set<string>>()
  const visit = (node: ts.Node | undefined, subpath: string): void => {
    if (node === undefined) return
    values.set(node, (values.get(node) ?? new Set<string>()).add(subpath))
    const module = ts.isSourceFile(node) ? checker.getSymbolAtLocation(node) : undefined
    for (const symbol of module === undefined ? [] : checker.getExportsOfModule(module)) {
      visit((symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol).valueDeclaration, subpath)
    }
  }
  for (const { module, subpath } of entryPoints) visit(program.getSourceFile(join(folder, `${module}.d.ts`)), subpath)
  return values
}

/** Lets a declaration compile without an optional peer. The types that it takes from that peer are then `any`. */
const withOptionalPeers = (text: string): string =>
  text.replace(/^import .* from "@effect\/.*$/gm, "// @ts-ignore This package is optional.\n$&")

/**
 * The declaration files to publish, each with its final text: the files in the compiler's output `folder` that an entry
 * point reaches.
 */
export const declarationsIn = (
  folder: string,
  edition: Edition
): ReadonlyArray<{ readonly file: string; readonly text: string }> => {
  const program = programOf(
    folder,
    entryPoints.map(({ module }) => module)
  )
  const values = exportedValues(folder, program)
  // Only the files that the main entry point reaches get `withOptionalPeers`, since it runs without the optional peer
  // dependencies. The other subpaths do need their peers.
  const main = programOf(folder, ["index"])
  return program.getSourceFiles().map((source) => {
    const [file, text] = [source.fileName, guarded(source, values, edition)]
    return { file, text: main.getSourceFile(file) === undefined ? text : withOptionalPeers(text) }
  })
}
