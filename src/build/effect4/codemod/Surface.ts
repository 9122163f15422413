/** The exports of Effect 4's modules, read from their declarations. */
import { existsSync, readFileSync } from "node:fs"
import { join } from "node:path"
import ts from "typescript"

export interface Surface {
  /** The names that a module exports; undefined if there is no such module. */
  readonly exportsOf: (module: string) => Pick<ReadonlySet<string>, "has"> | undefined
}

const namesIn = (declarations: string): ReadonlySet<string> => {
  const names = new Set<string>()
  // Most of Effect's declarations are doc comments, which are slow to parse.
  const options = { languageVersion: ts.ScriptTarget.Latest, jsDocParsingMode: ts.JSDocParsingMode.ParseNone }
  const file = ts.createSourceFile("module.d.ts", declarations, options)
  for (const statement of file.statements) {
    if (ts.isVariableStatement(statement)) {
      for (const { name } of statement.declarationList.declarations) if (ts.isIdentifier(name)) names.add(name.text)
    } else if (ts.isExportDeclaration(statement) && statement.exportClause !== undefined) {
      if (ts.isNamespaceExport(statement.exportClause)) names.add(statement.exportClause.name.text)
      else for (const { name } of statement.exportClause.elements) names.add(name.text)
    } else if (
      ts.isFunctionDeclaration(statement) ||
      ts.isClassDeclaration(statement) ||
      ts.isInterfaceDeclaration(statement) ||
      ts.isTypeAliasDeclaration(statement) ||
      ts.isModuleDeclaration(statement)
    ) {
      if (statement.name !== undefined) names.add(statement.name.text)
    }
  }
  return names
}

/** Makes a `Surface` that reads and caches the exports of modules. `folderOf` gives the folder of a package. */
const reading = (folderOf: (name: string) => string): Surface => {
  const known = new Map<string, ReadonlySet<string> | undefined>()
  const read = (module: string) => {
    const [, name = "", rest = "index"] = /^((?:@[^/]+\/)?[^/]+)(?:\/(.*))?$/.exec(module) ?? []
    const file = ["", "/index"]
      .map((end) => join(folderOf(name), "dist", `${rest}${end}.d.ts`))
      .find((file) => existsSync(file))
    return file === undefined ? undefined : namesIn(readFileSync(file, "utf8"))
  }
  return {
    exportsOf: (module) => {
      if (!known.has(module)) known.set(module, read(module))
      return known.get(module)
    }
  }
}

/** Reads the modules of the packages in a folder's `node_modules`. */
export const make = (folder: string): Surface => reading((name) => join(folder, "node_modules", name))

/**
 * Reads the exports of the `effect` package, which is in `folder`. `@effect/platform-node` is assumed to export any
 * name: only examples import it, and `npm run build:effect4` checks them.
 */
export const ofEffect = (folder: string): Surface => {
  const { exportsOf } = reading(() => folder)
  return {
    exportsOf: (module) => {
      if (module.startsWith("@effect/platform-node")) return { has: () => true }
      return /^effect(\/|$)/.test(module) ? exportsOf(module) : undefined
    }
  }
}
