/**
 * The files that are not translated to Effect 4, and the tests that do not run on it. Everything else is translated and
 * runs. In the reasons, "the second package" is the translated project in `dist-effect4`, and "the main line" is the
 * original project on Effect 3.
 */

/** The files and folders that are not translated to Effect 4, each with the reason. */
export const files: Readonly<Record<string, string>> = {
  "src/cli/": "the command is bundled with an Effect of its own: both packages have the same bundle",
  "src/build/effect4/": "this program",
  "src/build/declarations.ts": "the main line builds both packages",
  "src/build/editionGuard.ts": "the main line builds both packages",
  "src/build/editions.ts": "the main line builds both packages",
  "src/build/entries.ts": "the main line builds both packages",
  "src/build/files.ts": "the main line builds both packages",
  "src/build/library.ts": "the main line builds both packages",
  "src/build/main.ts": "builds the main line's package",
  "src/build/run.ts": "builds the main line's package",
  "src/build/site/": "the main line builds the site",
  "test/docs/site.ts": "the main line builds the site",
  "src/entry/": "the second package is never installed from a git URL",
  "src/cache/codec/Parsers.ts": "the fast parser reads the schemas of Effect 3; Effect 4 has one of its own",
  "src/cache/codec/UnionTags.ts": "part of the fast parser",
  "src/cache/codec/JsonForms.ts": "Effect 4 derives the JSON forms itself",
  "src/cache/codec/AmbiguousJson.ts": "Effect 4 derives the JSON forms itself",
  "test/cache/codec/driver-values.test.ts": "tests the JSON forms of the edition for Effect 3",
  "test/cache/codec/fast-parser.test.ts": "tests the fast parser",
  "test/cache/context/traversals.test.ts":
    "Effect 4 has no batched traversals: its resolvers collect requests by themselves",
  "test/outbox/drivers/without-sql.test.ts": "Effect 4 has the SQL client itself",
  "test/outbox/page.test.ts": "the main line's documents",
  "test/tables/private-member.test.ts": "the driver for Effect 4 closes a silent connection by itself",
  "test/lab/effect4/": "tests this program",
  "test/cli/": "the command is the main line's",
  "test/server/sizing.test.ts": "reads the flags of the command, which is the main line's",
  "test/ui/": "the command is the main line's",
  "test/lab/picture/": "the command is the main line's",
  "test/lab/bench/": "compares the main line with other clients",
  "test/lab/real/": "runs the main line on real servers",
  "test/lab/package/": "packs the main line",
  "test/lab/mutants/": "mutates the main line",
  "test/released/": "the main line's releases",
  "test/pgcache/move.test.ts": "runs a release of the main line",
  "test/redis/adapters.test.ts":
    "KeyValueStore and Persistence are written anew for Effect 4, with suites of their own",
  "test/docs/deploy.test.ts": "the files name the main line's version",
  "test/docs/check.ts": "type-checks the main line's documents",
  "test/docs/commands.test.ts": "the main line's scripts",
  "test/docs/effect4.test.ts": "the main line's documents",
  "test/docs/links.test.ts": "the main line's documents",
  "test/docs/reference.test.ts": "the main line's reference",
  "test/editions.test.ts": "the main line builds both packages",
  "test/growth.test.ts": "also reads the sources of the command, which are the main line's",
  "test/quick/": "the main line's `npm test`",
  "test/stages.test.ts": "the main line's stages",
  "test/setup.ts": "restores what `layer` of @effect/vitest changes; the functions here change nothing",
  "test/core/telemetry/open-telemetry.test.ts": "what @effect/opentelemetry exports, which is of Effect 3",
  "test/architecture.test.ts": "the folders are those of the main line's sources"
}

/** Tests that are impossible on Effect 4, by name, each with the reason. */
export const tests: Readonly<Record<string, string>> = {
  "Persistence, after a": "reads by the Persistence of Effect 3, whose results are others",
  "has to encode to JSON by itself": "Effect 4 derives a JSON codec from any schema",
  "take no other form of a duration as a TTL": "the edition for Effect 4 takes all of Effect's forms",
  "is shared with the last release": "the recorded releases are the main line's",
  "still applies to the sources": "the parts that can be switched off are written for the main line's sources",
  "a test clock that runs ahead of the event loop":
    "holds up the turns of the event loop, in which fibers go on in Effect 4",
  "every command ends at its deadline, and few are encoded":
    "Effect 4 has all requests ready before the first attempt ends: each connection that is then tried takes its share",
  "a query is interrupted with the last caller that waits for it":
    "Effect 4 does not interrupt a resolver that runs, with a cache or without one"
}
