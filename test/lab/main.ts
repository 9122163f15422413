/** Lists the laboratories, or runs one in this process: `npm run lab -- NAME [ARGUMENT...]`. */
import process from "node:process"
import { fileURLToPath } from "node:url"
import { laboratories } from "./laboratories.ts"

const [name, ...args] = process.argv.slice(2)
const chosen = laboratories.find((one) => one.name === name)

if (chosen !== undefined) {
  const file = new URL(chosen.file, import.meta.url)
  process.argv.splice(1, Infinity, fileURLToPath(file), ...args)
  await import(file.href)
} else {
  const list = [
    "npm run lab -- NAME [ARGUMENT...]",
    "",
    ...laboratories.map(({ file, name, purpose }) => `${name.padEnd(17)}${file.padEnd(24)}${purpose}`),
    "",
    "The files are in test/lab, and the comment at the top of each explains its arguments."
  ].join("\n")
  if (name === undefined || name === "--help") console.log(list)
  else {
    console.error(`There is no laboratory ${JSON.stringify(name)}.\n\n${list}`)
    process.exitCode = 2
  }
}
