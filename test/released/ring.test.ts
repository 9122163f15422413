/** The line with `replicas` in a nodes file, and the comparison of rings, beside earlier releases. */
import { expect, it } from "@effect/vitest"
import { Effect, Option } from "effect"
import { replicasLine } from "../../src/model/NodeList.js"
import { host } from "../support/host.js"
import { recorder } from "../support/recorder.js"
import { load, releases, sources } from "./releases.js"

for (const name of releases) {
  it.scopedLive(`${name} ignores the line, and with the option shares its keys on nodes of either release`, () => {
    const { layer, lines } = recorder()
    return Effect.gen(function* () {
      const release = yield* Effect.promise(() => load(name))
      const servers = yield* Effect.forEach([release, sources], ({ NodeServer }) =>
        NodeServer.cluster({ host, nodes: 2 })
      )
      const addresses = servers.flat().map(({ address }) => address)
      const text = [replicasLine(40), ...addresses].join("\n")
      expect(yield* release.NodesFile.parse("gdb.conf", text)).toEqual({ nodes: addresses, warnings: [] })
      const join = ({ Client, NodesFile, SocketTransport }: typeof release, options: { replicas?: number }) =>
        Effect.flatMap(NodesFile.parse("gdb.conf", text), ({ nodes }) =>
          Client.make({ ...options, nodes, attemptTimeout: "1 minute", deadline: "1 minute" })
        ).pipe(Effect.provide(SocketTransport.layer))
      const [earlier, current] = [yield* join(release, { replicas: 40 }), yield* join(sources, {})]
      for (let id = 0; id < 30; id++) {
        yield* earlier.put(`user:${id}`, id)
        expect(yield* current.get(`user:${id}`)).toEqual(Option.some(id))
      }
      expect(lines).toEqual([])
    }).pipe(Effect.provide(layer))
  })
}
