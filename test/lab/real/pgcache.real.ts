/** `PgCache.layerShared` serves no old value on these servers, although they have no fences. It needs PostgreSQL. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { fileURLToPath } from "node:url"
import { Effect } from "effect"
import { afterAll, beforeAll, describe } from "vitest"
import { awayAndBack } from "../../drill/pgcache/incidents.ts"
import { buildInto, run } from "../../drill/pgcache/run.ts"
import { isInstalled } from "../../support/postgres.ts"
import { poll } from "../../support/until.ts"
import * as RealCluster from "./RealCluster.ts"
import { scenario } from "./support.ts"

describe.skipIf(!isInstalled)("two processes share their loads", { timeout: 600_000 }, () => {
  let built = ""
  beforeAll(() => {
    built = mkdtempSync(fileURLToPath(new URL("../../../build/pgcache-", import.meta.url)))
    return buildInto(built)
  })
  afterAll(() => rmSync(built, { recursive: true }))

  for (const version of RealCluster.versions) {
    scenario(`on three servers of ${version}, of which one is killed and returns`, () =>
      Effect.gen(function* () {
        const [nodes, NODES_FILE] = [yield* RealCluster.make(version, 3), join(built, `${version}.conf`)]
        writeFileSync(NODES_FILE, nodes.map(({ address }) => `${address}\n`).join(""))
        const { kill, start } = nodes[0]!
        // A raft member joins through the leader, which it has been itself.
        const elected = poll(RealCluster.ruling(nodes), ({ length }) => length > 0, "the others have a leader")
        const back = version === "raft" ? Effect.andThen(elected, start) : start
        yield* run(awayAndBack({ NODES_FILE }, Effect.void, kill, back), built)
      })
    )
  }
})
