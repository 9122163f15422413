/** What the documents say in other words for Effect 4. */
import { mainVersion, manifest } from "./manifest.js"

/** The page that compares the editions, and is the same in both. */
export const onBothEditions = "examples/guide/effect4.md"

/** By file. Each text must be there. */
const phrases: Readonly<Record<string, ReadonlyArray<readonly [text: string | RegExp, replacement: string]>>> = {
  "README.md": [
    [
      /^The package is not on npm yet\..*/m,
      "Version 1 is the edition for Effect 4. Until it is on npm, [build it in a clone](examples/guide/effect4.md#move-to-effect-4)."
    ],
    [/^npm install --allow-git=all .*/m, "npm install effect-ghostdb@1 effect@4 @effect/platform-node@4"],
    [
      "## Speed\n\n",
      "## Speed\n\nThese figures are of the edition for Effect 3; `src/build/effect4/README.md` in the repository compares the two.\n\n"
    ],
    ["Effect 3.17.1 or a later 3.x; [another is for Effect 4]", "Effect 4.1 or a later 4.x; [another is for Effect 3]"]
  ],
  "CHANGELOG.md": [[`## ${mainVersion}`, `## ${manifest.version}`]],
  "examples/guide/testing.md": [["@effect/vitest@0 vitest", "@effect/vitest@4 vitest@5"]],
  "examples/guide/errors.md": [
    ["install-effect@3", "install-effect@4"],
    [/^### `Cannot find package '@effect\/cluster'`.*?(?=^## )/ms, ""]
  ],
  "src/README.md": [
    ["# The map\n\n", "# The map\n\nThese sources are translated from those for Effect 3: make changes there.\n\n"],
    ["install-effect@3", "install-effect@4"],
    ["if Effect 3 is", "if Effect 4 is"]
  ],
  "examples/guide/rate-limits.md": [
    [/It needs `effect\/persistence` .* or newer\./, "The adaptive limits of `HttpClient` stay within each process."]
  ],
  "examples/guide/adapters.md": [["`layerResult`", "`layerGhostDB`"]],
  "examples/guide/running-nodes.md": [["effect-ghostdb@0", "effect-ghostdb@1"]],
  "examples/guide/runtimes.md": [
    [" This needs Effect 3.20.", ""],
    [
      /(?<=^## Tested\n\n).*/ms,
      "This edition is tested on Node.js with npm and TypeScript 5. Bun, Deno and Cloudflare Workers are tested only with Effect 3.\n"
    ]
  ]
}

/** A document with its own words for Effect 4. Reports texts that are not there. */
export const rephrase = (file: string, text: string, report: (message: string) => void): string =>
  (phrases[file] ?? []).reduce((text, [phrase, replacement]) => {
    const changed = text.replace(phrase, () => replacement)
    if (changed === text) report(`lacks the text ${JSON.stringify(String(phrase))}: see src/build/effect4/phrases.ts`)
    return changed
  }, text)
