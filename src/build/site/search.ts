/** Makes TypeDoc's search answer a user's questions: the guide comes before the reference, and errors can be pasted. */
import { type DocumentReflection, IndexEvent, JSX, type Reflection, ReflectionKind, type Renderer } from "typedoc"
import { fileOf, isInGuide, markdownOf } from "./pages.ts"

/**
 * The weight of a search result: 4 for a page of the guide, 3 for a section of one, and 1 for the API and the
 * changelog. A weight of 0 removes the result, since programs and the maintainers' pages would crowd the list.
 * A property has little weight, because TypeDoc favours an exact name tenfold, and many interfaces have a `ttl`.
 */
const weightOf = (result: Reflection): number => {
  if (!result.isDocument()) return result.kindOf(ReflectionKind.Property) ? 0.1 : 1
  if (result.parent?.isDocument()) return 3
  return isInGuide(result) ? 4 : fileOf(result) === "CHANGELOG.md" ? 1 : 0
}

/**
 * Pads a result's name with dots to ten words. The search ranks a match in a long name lower, and most API names are
 * one word, so without padding a heading would hardly count. No query matches the dots.
 */
const padded = (name: string): string => name + " .".repeat(Math.max(10 - name.split(" ").length, 0))

/**
 * The text of a page or section to index, without the targets of links. For a page of the guide this is only its
 * introduction, since its sections are separate results.
 */
const textOf = (result: DocumentReflection): string => {
  const [text = ""] = isInGuide(result) ? markdownOf(result).split(/^## /m) : [markdownOf(result)]
  return text.replace(/\]\(.*?\)/g, "")
}

/**
 * A script for the browser that removes punctuation, short words, "all" and "cache" from a query when TypeDoc reads the
 * search field. The search takes some characters of a pasted error message for operators, and then finds nothing. It
 * also looks for each word inside other words, so that "all" would match "install" and "caller". Thanks to that, a word
 * without its ending finds its other forms, as "invalidat" finds "invalidation".
 */
const cleanQuery = `{
  const { get, set } = Object.getOwnPropertyDescriptor(HTMLInputElement.prototype, "value")
  const stem = (word) => word.replace(/(?<=^[a-z]{6,})(e|ed|es|ing|ions?)$/, "")
  const clean = (query) => query.split(/[^\\w.@/]+/).filter((word) => word.length > 2 && !/^(all|cache)$/i.test(word)).map(stem).join(" ")
  Object.defineProperty(document.getElementById("tsd-search-input"), "value", {
    get() { return clean(get.call(this)) || get.call(this).replace(/\\W/g, "") },
    set
  })
}`

export const tuneSearch = (renderer: Renderer): void => {
  renderer.on(IndexEvent.PREPARE_INDEX, (event) => {
    // With TypeDoc's weight of 10, one word in a heading outweighs a text that has all the words of a query.
    Object.assign(event.searchFieldWeights, { name: 3 })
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
