/**
 * Gives a page to each document, program and folder that the manual links, so that the site needs no address of the
 * repository. TypeDoc itself would offer such a file as a download, and refuses a folder.
 */
import { readdirSync, readFileSync, statSync } from "node:fs"
import { basename, extname, relative } from "node:path"
import { type Converter, DocumentReflection, MinimalSourceFile, normalizePath, type ProjectReflection } from "typedoc"

/** A page's file, by its path in the repository. */
export const fileOf = (page: DocumentReflection): string =>
  normalizePath(relative(".", page.project.files.getReflectionPath(page) ?? page.name))

export const isInGuide = (page: DocumentReflection): boolean => fileOf(page).startsWith("examples/guide/")

export const markdownOf = (page: DocumentReflection): string => page.content.map(({ text }) => text).join("")

/** The languages of code blocks, by a file's extension. Other files are shown as plain text. */
const languages: Readonly<Record<string, string>> = { ".ts": "ts", ".json": "json", ".yaml": "yaml", ".sql": "sql" }

/** A document as it is, a folder as a list of links, and any other file as one code block. */
const asMarkdown = (path: string): string => {
  const title = `# ${normalizePath(relative(".", path))}\n\n`
  if (statSync(path).isDirectory()) {
    const names = readdirSync(path).filter((name) => name !== "node_modules" && !name.startsWith("."))
    return title + names.map((name) => `- [${name}](${basename(path)}/${name})\n`).join("")
  }
  const text = readFileSync(path, "utf8")
  return extname(path) === ".md" ? text : `${title}\`\`\`\`${languages[extname(path)] ?? "text"}\n${text}\`\`\`\`\n`
}

/** Adds the pages, and names every page by its first heading. */
export const addLinkedPages = (converter: Converter, project: ProjectReflection): void => {
  const { files } = project
  // These are the linked files that have no page yet. Parsing a page adds those that it links.
  const next = () => [...files.getMediaPaths()].find((path) => extname(path) !== ".png")
  for (let path = next(); path !== undefined; path = next()) {
    const { content } = converter.parseRawComment(new MinimalSourceFile(asMarkdown(path), path), files)
    const page = new DocumentReflection(basename(path), project, content, {})
    project.addChild(page)
    project.registerReflection(page, undefined, path)
  }
  for (const page of project.documents ?? []) {
    page.name = /^# (.*)/.exec(markdownOf(page))?.[1]?.replaceAll("`", "") ?? page.name
  }
}
