/** A script's side of the benchmark's questions. Answers have the number of their question, so that several may be open. */

export interface Numbered<A> {
  readonly number: number
  readonly content: A
}

/** Answers each message until the benchmark ends. */
export const answerWith = <Message>(answer: (message: Message) => unknown): void => {
  process.on("message", async ({ content, number }: Numbered<Message>) =>
    process.send?.({ number, content: await answer(content) })
  )
  process.on("disconnect", () => process.exit())
  process.send?.("ready")
}
