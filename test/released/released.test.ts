import { assert, describe, it } from "@effect/vitest"
import { Effect } from "effect"
import { missing, recordOf } from "./check.ts"
import { refused } from "./commandLines.ts"
import type { Edition } from "./editions.ts"
import { unansweredRoutes } from "./routes.ts"

/** An edition's record with statements changed: each by its name, the text to replace in it, and what replaces that. */
const changed = (
  edition: Edition,
  changes: ReadonlyArray<readonly [name: string, text: string, replacement: string]>
) => {
  const lines = recordOf(edition).split("\n")
  for (const [name, text, replacement] of changes) {
    const at = lines.findIndex((line) => line.startsWith(name === "" ? "export {" : `  "${name}": `))
    assert.include(lines[at], text)
    lines[at] = (lines[at] ?? "").replace(text, () => replacement)
  }
  return lines.join("\n")
}

describe("the record of a release", () => {
  // The sources stay as they are, and the record says that the release had more, or less. That is the same as if the sources had
  // lost something since then, or gained it.
  it("names what is missing or narrower, and not what is new", async () => {
    const lost = [
      ["", "LoadTimeout as", "Vanished as ghostdb_Vanished, LoadTimeout as"],
      ["GhostDB.delete", '"delete"]', '"remove"]'],
      ["GhostDB.nodeSize", ", 1>", ", 1 | 2>"],
      ["GhostDB.put", "StoreResult, ghostdb.NoMoreServers | ghostdb.KeyError", "StoreResult, ghostdb.KeyError"],
      ["StoreResult, given", '"STORED" | "NOT_STORED"', '"STORED"'],
      ["Topology.placement", "ghostdb.Placement", '"ring"'],
      ["GhostDBOptions.failover", '"none" |', '"none" | "vanished" |'],
      [
        "GhostDBOptions.keysInSpans",
        'Pick<ghostdb.GhostDBOptions, "keysInSpans">',
        'Pick<ghostdb.GhostDBOptions, "keys">'
      ],
      ["NearCacheOptions.ttl", "ttl: ghostdb.Ttl", "ttl?: ghostdb.Ttl"],
      ["NearCacheOptions needs no more", '"capacity" | "ttl"', '"capacity"'],
      ["GhostDBService needs no more", '| "topology"', ""]
    ] as const
    const gained = [
      ["", "NoMoreServers as ghostdb_NoMoreServers, ", ""],
      ["GhostDB.add", ", 2 | 3>", ", 2>"],
      ["FailureReason", '"Refused", ', ""],
      ["GhostDBOptions.readFrom", ' | "any"', ""],
      ["GhostDBOptions.deadline", "ghostdb.DurationLike | ghostdb.ShortText", '"5 seconds"'],
      ["TestCluster.layer", "?: ghostdb.TestClusterOptions", ": ghostdb.TestClusterOptions"]
    ] as const
    const found = await missing("root", changed("root", [...lost, ...gained]))
    assert.sameMembers(
      [...new Set(found.map(({ name }) => name))],
      lost.map(([name]) => name || "an export")
    )
    assert.match(found[0]?.reason ?? "", /has no exported member '?Vanished/)
  })

  it("does so for the edition for Effect 4, whose schemas and errors have other types", async () => {
    const lost = [
      ["", "LoadTimeout as", "Vanished as ghostdb_Vanished, LoadTimeout as"],
      ["Persistence/layerGhostDB", "ghostdbPersistence.layerGhostDB", "ghostdbPersistence.layerVanished"],
      ["GhostDB.put", "StoreResult, ghostdb.NoMoreServers | ghostdb.KeyError", "StoreResult, ghostdb.KeyError"],
      ["GhostDBOptions.failover", '"none" |', '"none" | "vanished" |'],
      ["FailureReason", '"Refused", ', '"Refused", "Vanished", '],
      ["KeyError._tag", '<"KeyError"', '<"Vanished"'],
      ["NodesFileError.file", "Schema.String", "Schema.Number"],
      ["NodesFileError, made by new", "readonly file: Schema.String;", ""]
    ] as const
    const gained = [["KeyError.reason", '"NotAString", ', ""]] as const
    const found = await missing("v4", changed("v4", [...lost, ...gained]))
    assert.sameMembers(
      [...new Set(found.map(({ name }) => name))],
      lost.map(([name]) => name || "an export")
    )
  })

  it.live("names a command line that is refused, a route that is gone, and output that is lost", () =>
    Effect.gen(function* () {
      const lines = yield* refused(["ping --watch --vanished", "serve --dialect vanished", "vanished", "ping --watch"])
      assert.deepStrictEqual(
        lines.map(({ name }) => name),
        ["ghostdb ping --watch --vanished", "ghostdb serve --dialect vanished", "ghostdb vanished"]
      )
      const vanished = [["vanished", {}, '"Status":1']] as const
      const routes = yield* unansweredRoutes({
        nodes: { v1: vanished, v2: vanished, raft: [] },
        page: [...vanished, ["lookup", { key: "a" }, '"found":false']],
        production: { open: [["metrics", "GET", ""]], token: [...vanished, ["metrics", "GET", "ghostdb_entries "]] },
        gateway: { open: [["ping", {}, "Pong!"]], token: vanished },
        outputs: [
          ["stores --json", ['"hits":', '"vanished":']],
          ["ring --json", ['"replicas":17'], { GHOSTDB_VANISHED: "17" }]
        ]
      })
      assert.deepStrictEqual(
        routes.map(({ name }) => name),
        [
          ...["a v1 node", "a v2 node", "ghostdb ui"].map((server) => `/vanished of ${server}`),
          ...["/metrics of a node for production", "/vanished of a node for production"],
          ...["/ping of a gateway", "/vanished of a gateway"],
          ...["ghostdb stores --json", "GHOSTDB_VANISHED ghostdb ring --json"]
        ]
      )
    })
  )
})
