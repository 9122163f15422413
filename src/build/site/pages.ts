/**
 * Adds a page to the site for each document, program and folder that the documentation links to, so that no link needs
 * the repository's URL. TypeDoc itself would offer such a file as a download, and refuses a folder.
 */
import { readdirSync, readFileSync, statSync } from "node:fs"
import { basename, extname, relative } from "node:path"
import { type Converter, DocumentReflection, MinimalSourceFile, normalizePath, type ProjectReflection } from "typedoc"

/** The path, within the repository, of the file that a page is made from. */
export const fileOf = (page: DocumentReflection): string =>
  normalizePath(relative(".", page.project.files.getReflectionPath(page) ?? page.name))

export const guideFolder = "examples/guide/"

/** The list of the guide's pages. */
export const guideIndex = `${guideFolder}README.md`

/** Whether a page explains a topic. The index does not count, since it names every topic and would match most searches. */
export const isInGuide = (page: DocumentReflection): boolean =>
  fileOf(page).startsWith(guideFolder) && fileOf(page) !== guideIndex

export const markdownOf = (page: DocumentReflection): string => page.content.map(({ text }) => text).join("")

/** The languages of code blocks, by a file's extension. Other files are shown as plain text. */
const languages: Readonly<Record<string, string>> = { ".ts": "ts", ".json": "json", ".yaml": "yaml", ".sql": "sql" }

/**
 * The Markdown of the page for a path. A Markdown file stays as it is, a folder becomes a list of links, and any other
 * file becomes one code block.
 */
const asMarkdown = (path: string): string => {
  const title = `# ${normalizePath(relative(".", path))}\n\n`
  if (statSync(path).isDirectory()) {
    const names = readdirSync(path).filter((name) => name !== "node_modules" && !name.startsWith("."))
    return title + names.map((name) => `- [${name}](${basename(path)}/${name})\n`).join("")
  }
  const text = readFileSync(path, "utf8")
  return extname(path) === ".md" ? text : `${title}\`\`\`\`${languages[extname(path)] ?? "text"}\n${text}\`\`\`\`\n`
}

/** Adds a page for each linked file or folder that has none, and names every page after its first heading. */
export const addLinkedPages = (converter: Converter, project: ProjectReflection): void => {
  const { files } = project
  // `next` finds a linked file that has no page yet. Parsing a new page registers the files that it links in turn.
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
