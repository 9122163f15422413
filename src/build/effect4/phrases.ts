/** What the documents say in other words for Effect 4. */
import { manifest } from "./manifest.js"

/** The page that compares the editions, and is the same in both. */
export const onBothEditions = "examples/guide/effect4.md"

/** The line under a page's title that says what to write with Effect 4. A translated page needs none. */
const note = /^> \*\*Effect 4:\*\* .*\n\n/m

/** By file. Each text must be there. */
const phrases: Readonly<Record<string, ReadonlyArray<readonly [text: string | RegExp, replacement: string]>>> = {
  "README.md": [
    [
      /^It works with Effect 4 and with Effect 3.*/m,
      "This package has only the edition for Effect 4. [Build and pack it in a clone](examples/guide/effect4.md#the-package-for-effect-4-alone), and install that file:"
    ],
    [/^npm install --allow-git=all .*/m, `npm install effect-ghostdb-${manifest.version}.tgz`],
    [/^Only npm builds a git URL.*\n\n/m, ""],
    [/\/v4" \/\/.*/g, '"'],
    [/v4\/Redis"` \(.*\)/, 'Redis"`'],
    [/, or 3\.17\.1 or a later 3\.x: .*?\)/, ""]
  ],
  "CHANGELOG.md": [[/(?<=^## )0(?=\.)/m, "1"]],
  "examples/guide/errors.md": [
    [
      /^### `with-effect-4-import`.*?(?=^## )/ms,
      "### `ERESOLVE`, or `install-effect@4` in an error\n\nThis package needs Effect 4.1 or a later 4.x.\n\n"
    ]
  ],
  "src/README.md": [
    ["# The map\n\n", "# The map\n\nThese sources are translated from those for Effect 3: make changes there.\n\n"],
    [/They point to files .*?(?=The platform-neutral)/s, ""]
  ],
  "examples/guide/rate-limits.md": [
    [/It needs `effect\/persistence` .* or newer\./, "The adaptive limits of `HttpClient` stay within each process."]
  ],
  "examples/guide/upgrading.md": [[/^- With Effect 3, npm .*\n.*separate package.*\n/m, ""]],
  "examples/guide/adapters.md": [["`layerResult`", "`layerGhostDB`"]],
  "examples/guide/runtimes.md": [
    [" With Effect 3, this needs 3.20.", ""],
    [/^- Effect 3\..*/m, "- Effect 4.1 and the newest 4.x;"],
    [/ With Effect 3, a bundler.*/, ""]
  ]
}

/** A document with its own words for Effect 4. Reports texts that are not there. */
export const rephrase = (file: string, text: string, report: (message: string) => void): string =>
  (phrases[file] ?? []).reduce(
    (text, [phrase, replacement]) => {
      const changed = text.replace(phrase, () => replacement)
      if (changed === text) report(`lacks the text ${JSON.stringify(String(phrase))}: see src/build/effect4/phrases.ts`)
      return changed
    },
    text.replace(note, "")
  )
