/** The codemod keeps the examples in comments. A module that is written for Effect 4 by hand must bring its own. */
import { existsSync, readFileSync } from "node:fs"
import { join } from "node:path"
import { expect, it } from "@effect/vitest"
import ts from "typescript"
import { modulesOf, replacementOf } from "../../../src/build/effect4/sources.js"
import { root } from "../../support/compiler.js"

/** The names of the declarations and members whose comments have an example. */
const withExamples = (file: string): ReadonlyArray<string> => {
  const names: Array<string> = []
  const visit = (node: ts.Node): void => {
    if (ts.getJSDocTags(node).some(({ tagName }) => tagName.text === "example")) {
      const name = ts.getNameOfDeclaration(node as ts.Declaration)
      if (name !== undefined) names.push(name.getText())
    }
    ts.forEachChild(node, visit)
  }
  visit(ts.createSourceFile(file, readFileSync(join(root, file), "utf8"), ts.ScriptTarget.Latest, true))
  return [...new Set(names)]
}

it("no export loses its example in the edition for Effect 4", () => {
  const replaced = modulesOf(root).filter((file) =>
    [file, replacementOf(file)].every((one) => existsSync(join(root, one)))
  )
  const wanted = replaced.flatMap((file) => withExamples(file).map((name) => ({ file: replacementOf(file), name })))
  expect(wanted).not.toEqual([])
  expect(wanted.filter(({ file, name }) => !withExamples(file).includes(name))).toEqual([])
})
