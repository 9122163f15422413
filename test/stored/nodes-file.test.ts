/** The line with `replicas` in a nodes file. */
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { NodesFile } from "effect-ghostdb"
import { replicasLine } from "../../src/core/model/NodeList.ts"

/** The line as `ghostdb serve --replicas 40` of 0.4.0 writes it. */
const line = "# ghostdb: replicas=40"

it.effect("is read and written as in 0.4.0", () =>
  Effect.map(Effect.fromResult(NodesFile.parse("gdb.conf", `${line}\n127.0.0.1:7991`)), ({ nodes, warnings }) => {
    assert.deepStrictEqual<unknown>([[...nodes], nodes.replicas, warnings], [["127.0.0.1:7991"], 40, []])
    assert.strictEqual(replicasLine(40), line)
  })
)
