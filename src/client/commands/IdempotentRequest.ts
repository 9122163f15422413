/**
 * Adds an idempotency key, the JSON member `Stamp`, to each write that goes to a node. By it the node applies a retried
 * write only once, and refuses one that arrives so late that it could undo a newer write.
 *
 * Besides this package's nodes, a client may meet GhostDB's Go servers, which know no idempotency keys, and
 * **gateways**, which pass commands on to a server such as Redis.
 */
import * as Effect from "effect/Effect"
import { IdempotentWrite } from "../../core/backend/IdempotentWrite.ts"
import * as IdempotencyKey from "../../core/model/IdempotencyKey.ts"
import { shortLived } from "../../core/runtime/shortLived.ts"
import type { NodeState } from "../cluster/ClusterState.ts"
import { type Decoded, type Request, withMembers } from "../protocol/Protocol.ts"
import type { Environment } from "./Command.ts"
import { nodeForWrite } from "./Execute.ts"
import type { ManyCommand } from "./MultiKeyCommand.ts"

const isGoServer = (node: NodeState | undefined): boolean => node?.fences === false

const isGateway = (node: NodeState | undefined): boolean => node?.fencesByKey === true

const tooLate: Decoded<never> = {
  ok: false,
  fault: { reason: "QueueTimeout", detail: "the write has come too late for its sender" }
}

/**
 * The milliseconds after which a write counts as late. A node refuses a late write only if its key was written
 * meanwhile, so the limit can be short. The server behind a gateway cannot tell, and would refuse too many.
 */
const lateAfter = ({ settings: { attemptTimeout, deadline } }: Environment, to: NodeState | undefined): number =>
  Math.min(attemptTimeout, deadline) / (isGateway(to) ? 1 : 10)

/** The request of a write with its idempotency key. `nodeOf` gives the node that it goes to. */
export class IdempotentRequest<A> implements Request<A> {
  readonly command: string
  readonly whenTooLarge: A
  readonly encode: Request<A>["encode"]
  readonly decode: Request<A>["decode"]
  readonly #request: Request<A>

  constructor(env: Environment, write: IdempotentWrite, nodeOf: () => NodeState | undefined, request: Request<A>) {
    this.command = request.command
    this.whenTooLarge = request.whenTooLarge
    this.#request = request
    // `shortLived` only keeps V8 from allocating these closures in the old generation.
    this.encode = shortLived(() => {
      const [body, to] = [request.encode(), nodeOf()]
      if (isGoServer(to)) return body
      return withMembers(body, `"Stamp":"${IdempotencyKey.encode(write.attempt(to?.node ?? "", lateAfter(env, to)))}"`)
    })
    this.decode = shortLived((reply) => {
      const decoded = request.decode(reply)
      if (decoded.ok) write.end()
      else if (decoded.fault.reason === "Redirected" && decoded.fault.redirect._tag === "Late") {
        // The refusal has the node's time. The redirect is passed on if the write may be sent again.
        return write.refused(nodeOf()?.node ?? "", decoded.fault.redirect.time) ? decoded : tooLate
      }
      return decoded
    })
  }

  /**
   * A `put` is preceded by a `delete`, since a Go server would keep the old entry too. This marks that `delete`, so
   * that this package's nodes skip it. In a retry it would remove the value, which the repeated `put` does not store
   * again.
   */
  get earlier(): Request<A>["earlier"] {
    return this.#request.earlier?.map(({ command, decode, encode }) => ({
      command,
      decode,
      encode: this.command === "put" ? () => withMembers(encode(), `"Stamp":"${IdempotencyKey.beforePut}"`) : encode
    }))
  }
}

/** Runs a write with an idempotency key for each entry. A gateway passes on its client's as `relayed`. */
export const withIdempotencyKeys = <A, B>(
  env: Environment,
  command: ManyCommand<A>,
  relayed: IdempotencyKey.IdempotencyKey | undefined,
  run: (command: ManyCommand<A>) => Effect.Effect<B>
): Effect.Effect<B> =>
  Effect.suspend(() => {
    const writes: Array<IdempotentWrite> = []
    const toRequest: ManyCommand<A>["toRequest"] = (protocol, index) => {
      const nodeOf = () => nodeForWrite(env, command.keys[index] ?? "")
      writes[index] ??= new IdempotentWrite(env.writeSequence, relayed)
      return new IdempotentRequest(env, writes[index], nodeOf, command.toRequest(protocol, index))
    }
    return Effect.ensuring(
      run({ ...command, toRequest }),
      Effect.sync(() => writes.forEach((write) => void write.end()))
    )
  })
