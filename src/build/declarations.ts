/** Chooses the declarations that are published, and prepares them for projects that have other packages than this one. */
import { join, relative } from "node:path"
import ts from "typescript"
import { guarded } from "./editionGuard.js"
import { type Edition, entryPoints } from "./editions.js"

/** The declarations in a folder that some modules reach. Those of other packages are not read. */
const programOf = (folder: string, modules: ReadonlyArray<string>): ts.Program => {
  const options = { module: ts.ModuleKind.Preserve, noLib: true, types: [] }
  const host = ts.createCompilerHost(options, true)
  const fileExists = (file: string) => !relative(folder, file).startsWith("..") && host.fileExists(file)
  const files = modules.map((module) => join(folder, `${module}.d.ts`))
  return ts.createProgram(files, options, { ...host, fileExists })
}

/** The declaration of each exported value, with the subpaths that export it, also as a member of a namespace. */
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

/** The declarations in a compiled folder that an entry point reaches. */
export const declarationsIn = (
  folder: string,
  edition: Edition
): ReadonlyArray<{ readonly file: string; readonly text: string }> => {
  const program = programOf(
    folder,
    entryPoints.map(({ module }) => module)
  )
  const values = exportedValues(folder, program)
  // The main entry point runs without the optional peers. The subpaths that it leaves out do need theirs.
  const main = programOf(folder, ["index"])
  return program.getSourceFiles().map((source) => {
    const [file, text] = [source.fileName, guarded(source, values, edition)]
    return { file, text: main.getSourceFile(file) === undefined ? text : withOptionalPeers(text) }
  })
}
