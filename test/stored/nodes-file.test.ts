/** The lines of a nodes file that `ghostdb serve` writes: the one with `replicas`, and the one with a checksum. */
import { NodeFileSystem } from "@effect/platform-node"
import { assert, it } from "@effect/vitest"
import { Effect, FileSystem } from "effect"
import { NodesFile } from "effect-ghostdb"
import { nodesFile } from "../../src/cli/commands/serve/nodesFile.ts"
import { replicasLine } from "../../src/core/model/NodeList.ts"

/** The line as `ghostdb serve --replicas 40` of 0.4.0 writes it. */
const line = "# ghostdb: replicas=40"

it.effect("replicas is read and written as in 0.4.0", () =>
  Effect.map(Effect.fromResult(NodesFile.parse("gdb.conf", `${line}\n127.0.0.1:7991`)), ({ nodes, warnings }) => {
    assert.deepStrictEqual<unknown>([[...nodes], nodes.replicas, warnings], [["127.0.0.1:7991"], 40, []])
    assert.strictEqual(replicasLine(40), line)
  })
)

/** The file that a killed `ghostdb serve` of 0.14.0 leaves. No process has this id. */
const leftOver = `# Written by ghostdb serve (process 99999999), and removed when it ends. Checksum da924077
127.0.0.1:7991
`

it.effect("a file that 0.14.0 has left counts as unedited, and is replaced", () =>
  Effect.gen(function* () {
    const fs = yield* FileSystem.FileSystem
    const file = yield* fs.makeTempFileScoped()
    yield* fs.writeFileString(file, leftOver)
    yield* nodesFile(file, ["127.0.0.1:7992"], false)
    assert.include(yield* fs.readFileString(file), "127.0.0.1:7992")
  }).pipe(Effect.scoped, Effect.provide(NodeFileSystem.layer))
)
