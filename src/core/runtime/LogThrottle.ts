/**
 * Lets each message through at most once a minute, so that a fault that repeats does not flood the log. A message about
 * a subject, such as a store or a node, has a minute for each subject, so that one does not hide another.
 */
import { Lru } from "./Lru.ts"

const interval = 60_000

/** How many messages are remembered. Some messages name a store, and a program may make a store for each user. */
export const keptMessages = 2000

/** Beyond this many subjects in a minute, further ones share one line, again because of stores for each user. */
const maxSubjects = 100

/** When a message was last logged about each subject, the earliest first. */
type Subjects = Map<string | undefined, { readonly loggedAt: number; suppressed: number }>

/** Whether there is room for a further subject, if need be by forgetting one whose minute has passed. */
const makeRoom = (subjects: Subjects, now: number): boolean => {
  for (const [subject, { loggedAt }] of subjects) {
    if (subjects.size < maxSubjects || now - loggedAt < interval) break
    subjects.delete(subject)
  }
  return subjects.size < maxSubjects
}

export class LogThrottle {
  readonly #messages = new Lru<string, Subjects>(keptMessages)

  /** Gives undefined to suppress the message, or else how often it was suppressed. `now` is monotonic time. */
  admit(message: string, now: number, about?: string): { readonly suppressed: number } | undefined {
    const subjects: Subjects = this.#messages.use(message) ?? new Map()
    const subject = subjects.has(about) || makeRoom(subjects, now) ? about : undefined
    const last = subjects.get(subject)
    if (last !== undefined && now - last.loggedAt < interval) {
      last.suppressed++
      return undefined
    }
    subjects.delete(subject)
    this.#messages.set(message, subjects.set(subject, { loggedAt: now, suppressed: 0 }))
    return { suppressed: last?.suppressed ?? 0 }
  }
}
