import { Effect } from "effect"

/** Sends a message to `/handover`. Like a client, it first asks for the node's incarnation if it reports on peers. */
export const handoverBy =
  <E>(send: (message: object) => Effect.Effect<string, E>) =>
  (message: object): Effect.Effect<string, E> =>
    "Kept" in message
      ? Effect.flatMap(send({}), (status) => send({ Incarnation: JSON.parse(status).Incarnation, ...message }))
      : send(message)
