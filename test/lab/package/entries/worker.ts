/** The contract over `FetchTransport` in a Worker. Its bindings name the nodes. */
import { Layer } from "effect"
import * as Client from "effect-ghostdb/Client"
import * as FetchTransport from "effect-ghostdb/FetchTransport"
import { contract, patient } from "../runtime.contract.ts"

const client = (nodes: string, options = {}) =>
  Layer.provide(Client.layer({ ...options, nodes: nodes.split(",") }), FetchTransport.layer)

export default {
  fetch: async (_: Request, env: { readonly LIVE: string; readonly DEAD: string }): Promise<Response> =>
    Response.json(await contract({ live: client(env.LIVE, patient), dead: client(env.DEAD) }))
}
