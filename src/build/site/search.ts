/** Makes TypeDoc's search answer a user's questions: the guide comes before the reference, and errors can be pasted. */
import { type DocumentReflection, IndexEvent, JSX, type Reflection, type Renderer } from "typedoc"
import { fileOf, isInGuide, markdownOf } from "./pages.js"

/** How much a match counts. Programs and the maintainers' pages are left out, since they would crowd the results. */
const weightOf = (result: Reflection): number => {
  if (!result.isDocument()) return 1
  if (result.parent?.isDocument()) return 3
  return isInGuide(result) ? 4 : fileOf(result) === "CHANGELOG.md" ? 1 : 0
}

/**
 * The search ranks a match in a long name lower, and most names are one word, so a heading would hardly count.
 * Padding makes all names equally long. The dots are no word, so no query matches them.
 */
const padded = (name: string): string => name + " .".repeat(Math.max(10 - name.split(" ").length, 0))

/** A page of the guide stands only for its introduction, since its sections are results of their own. */
const textOf = (result: DocumentReflection): string => {
  const [text = ""] = isInGuide(result) ? markdownOf(result).split(/^## /m) : [markdownOf(result)]
  return text.replace(/\]\(.*?\)/g, "")
}

/**
 * A script that cleans a query as TypeDoc reads it. The search takes some characters of an error's text for operators,
 * and then finds nothing. It also looks for each word inside other words, so that an "a" would match almost anything.
 */
const cleanQuery = `{
  const { get, set } = Object.getOwnPropertyDescriptor(HTMLInputElement.prototype, "value")
  const clean = (query) => query.split(/[^\\w.@/]+/).filter((word) => word.length > 2).join(" ")
  Object.defineProperty(document.getElementById("tsd-search-input"), "value", {
    get() { return clean(get.call(this)) || get.call(this).replace(/\\W/g, "") },
    set
  })
}`

export const tuneSearch = (renderer: Renderer): void => {
  renderer.on(IndexEvent.PREPARE_INDEX, (event) => {
    for (const [at, result] of [...event.searchResults.entries()].reverse()) {
      Object.assign(event.searchFields[at] ?? {}, {
        name: padded(result.name),
        document: result.isDocument() ? textOf(result) : undefined
      })
      const weight = weightOf(result)
      if (weight === 0) event.removeResult(at)
      else result.relevanceBoost = weight
    }
  })
  renderer.hooks.on("body.end", () =>
    JSX.createElement("script", null, JSX.createElement(JSX.Raw, { html: cleanQuery }))
  )
}
