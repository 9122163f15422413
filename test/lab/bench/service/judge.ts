/**
 * Finds old responses where reads race writes, and so cannot be compared with another service's. A response is old if it
 * shows a row as it was before a write that had returned when the request was sent, or before the request's own write.
 */
import { idOf, ofClub, seededActivities, seededAnswer } from "./data.ts"
import { type Request, rows } from "./requests.ts"

/** A request with the times at which it was sent and answered. */
export interface Exchange {
  readonly request: Request
  readonly sentAt: number
  readonly answeredAt: number
}

interface Person {
  readonly member_id: string
  readonly name: string
}

interface Event {
  readonly id: string
  readonly title: string
}

/** The parts of all routes' responses that writes change. */
export interface Body {
  readonly user?: { readonly id: string; readonly name: string }
  readonly event?: Event
  readonly events?: ReadonlyArray<Event>
  readonly next?: ReadonlyArray<Event>
  readonly member?: Person
  readonly members?: ReadonlyArray<Person>
  readonly replies?: ReadonlyArray<Person & { readonly note: string | null }>
  readonly ranks?: ReadonlyArray<Person & { readonly activities: number }>
  readonly leaders?: Body["ranks"]
  readonly statistics?: ReadonlyArray<{ readonly activities: number }>
  readonly counts?: ReadonlyArray<{ readonly answer: string; readonly count: number }>
}

const numberOf = (id: string) => Number(id.slice(-12))

/** Judges the responses of one contender. */
export class Judge {
  /** The writes to each row, in their order. A row's version is the number of writes that it has had. */
  readonly #writes = new Map<string, Array<Exchange>>()

  /** Every request has to be recorded, in the order of its block, before any response of that block is judged. */
  record(exchange: Exchange): void {
    const { change } = exchange.request
    if (change !== undefined) this.#writes.set(change.row, [...this.#writesTo(change.row), exchange])
  }

  /** `hasRaced` says that another request was writing one of the response's rows meanwhile. */
  verdict(exchange: Exchange, body: Body): { readonly isOld: boolean; readonly hasRaced: boolean } {
    const { club, event, path, user } = exchange.request
    let isOld = false
    let hasRaced = false

    /** The oldest and the newest version of a row that the response may show. */
    const rangeOf = (row: string) => {
      const writes = this.#writesTo(row)
      const oldest = 1 + writes.findLastIndex((write) => write === exchange || write.answeredAt < exchange.sentAt)
      const newest = 1 + writes.findLastIndex((write) => write.sentAt < exchange.answeredAt)
      if (newest > oldest) hasRaced = true
      return { oldest, newest }
    }
    const shows = (row: string, version: number) => {
      if (version < rangeOf(row).oldest) isOld = true
    }
    const showsText = (row: string, text: string | null | undefined) =>
      shows(row, 1 + this.#writesTo(row).findIndex(({ request }) => request.change?.text === text))

    const ranks = body.ranks ?? body.leaders ?? []
    for (const one of [body.event ?? [], body.events ?? [], body.next ?? []].flat()) {
      showsText(rows.event(numberOf(one.id)), one.title)
    }
    for (const one of [body.member ?? [], body.members ?? [], body.replies ?? [], ranks].flat()) {
      showsText(rows.user(numberOf(one.member_id)), one.name)
    }
    if (body.user !== undefined) showsText(rows.user(user), body.user.name)
    for (const one of ranks) shows(rows.activities(numberOf(one.member_id)), one.activities - seededActivities)
    if (body.statistics !== undefined) {
      const member = body.member === undefined ? user : numberOf(body.member.member_id)
      shows(rows.activities(member), body.statistics.reduce((sum, one) => sum + one.activities, 0) - seededActivities)
    }

    const members = Array.from({ length: ofClub.member }, (_, at) => club * ofClub.member + at)
    if (body.replies !== undefined) {
      const notes = new Map(body.replies.map(({ member_id, note }) => [member_id, note]))
      for (const member of members) showsText(rows.reply(event, member), notes.get(idOf("member", member)))
    }
    if (path.endsWith("/undecided")) {
      for (const one of body.members ?? []) shows(rows.reply(event, numberOf(one.member_id)), 0)
    }
    if (body.counts !== undefined) {
      // Counts name no version, so each has to lie within what the members' possible answers add up to.
      const possible = members.map((member) => {
        const row = rows.reply(event, member)
        const { newest, oldest } = rangeOf(row)
        const written = this.#writesTo(row).map(({ request }) => request.change?.answer)
        return [seededAnswer(event, member), ...written].slice(oldest, newest + 1)
      })
      for (const answer of ["yes", "no", "maybe"]) {
        const count = body.counts.find((one) => one.answer === answer)?.count ?? 0
        const least = possible.filter((answers) => answers.every((one) => one === answer)).length
        const most = possible.filter((answers) => answers.includes(answer)).length
        if (count < least || count > most) isOld = true
      }
      const replied = possible.filter((answers) => !answers.includes(undefined)).length
      if (body.counts.reduce((sum, { count }) => sum + count, 0) < replied) isOld = true
    }
    return { isOld, hasRaced }
  }

  #writesTo(row: string): ReadonlyArray<Exchange> {
    return this.#writes.get(row) ?? []
  }
}
