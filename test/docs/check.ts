/** Type-checks the code in the documentation; `npm run check:docs`. */
import { compile } from "../support/compiler.ts"
import { snippets } from "./snippets.ts"

const all = [...snippets.readme(), ...snippets.suites(), ...snippets.comments()]
const modules = new Map(all.map(({ code }, at) => [`${at}.ts`, code]))
const { problems } = await compile(modules, { options: { noUnusedLocals: false } })
const errors = [...problems].flatMap(([file, found]) =>
  found.map(({ line, message }) => `${all[Number.parseInt(file, 10)]?.source ?? file} (+${line - 1}): ${message}`)
)
for (const error of errors) console.error(error)
console.log(`${all.length} snippets, ${errors.length} errors`)
process.exitCode = all.length > 0 && errors.length === 0 ? 0 : 1
