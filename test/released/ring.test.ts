/** The line with `replicas` in a nodes file, and the comparison of rings, beside earlier releases. */
import { expect, it } from "@effect/vitest"
import { Effect, Option } from "effect"
import { replicasLine } from "../../src/core/model/NodeList.ts"
import { host } from "../support/host.ts"
import { recorder } from "../support/recorder.ts"
import { codeSince, isSince, releases, sources } from "./releases.ts"

/** The line as `ghostdb serve --replicas 40` of 0.4.0 writes it. */
const line = "# ghostdb: replicas=40"

it("the sources write the line as 0.4.0 does", () => {
  expect(replicasLine(40)).toBe(line)
})

for (const { name, release } of await codeSince(releases[0])) {
  const readsLine = isSince("0.4.0-65f182a", name)
  const how = readsLine ? "reads the line, and" : "ignores the line, and with the option"
  it.live(`${name} ${how} shares its keys on nodes of either release`, () => {
    const { layer, lines } = recorder()
    return Effect.gen(function* () {
      const servers = yield* Effect.forEach([release, sources], ({ NodeServer }) =>
        NodeServer.cluster({ host, nodes: 2 })
      )
      const addresses = servers.flat().map(({ address }) => address)
      const text = [line, ...addresses].join("\n")
      const { nodes, warnings } = yield* release.NodesFile.parse("gdb.conf", text)
      expect([[...nodes], nodes.replicas, warnings]).toEqual([addresses, readsLine ? 40 : undefined, []])
      const join = ({ Client, NodesFile, SocketTransport }: typeof release, options: { replicas?: number }) =>
        Effect.flatMap(NodesFile.parse("gdb.conf", text), ({ nodes }) =>
          Client.make({ ...options, nodes, attemptTimeout: "1 minute", deadline: "1 minute" })
        ).pipe(Effect.provide(SocketTransport.layer))
      const [earlier, current] = [yield* join(release, readsLine ? {} : { replicas: 40 }), yield* join(sources, {})]
      for (let id = 0; id < 30; id++) {
        yield* earlier.put(`user:${id}`, id)
        expect(yield* current.get(`user:${id}`)).toEqual(Option.some(id))
      }
      expect(lines).toEqual([])
    }).pipe(Effect.provide(layer))
  })
}
