/** Polls `ghostdb ui` for its events, and notices when it has ended. */

/** How long a poll may take before the command counts as silent, as when it is suspended, in milliseconds. */
const pollTimeout = 15_000

/**
 * Starts the polls. The server ends each response, and the `EventSource` then reports an error and connects again. So
 * only an error without an answer before it is a failure. `onSilence` gets the time of the last answer.
 */
export const poll = (onSilence: (since: Date) => void): EventSource => {
  const source = new EventSource("events")
  let answeredAt = new Date()
  let isAnswered = false
  const report = () => onSilence(answeredAt)
  let timer = setTimeout(report, pollTimeout)
  source.addEventListener("started", () => {
    answeredAt = new Date()
    isAnswered = true
    clearTimeout(timer)
    timer = setTimeout(report, pollTimeout)
  })
  source.addEventListener("error", () => {
    if (!isAnswered) report()
    isAnswered = false
  })
  return source
}
