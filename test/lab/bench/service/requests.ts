/** The seeded requests that all contenders get. */
import { idOf, ofClub, tokenOf } from "./data.js"

export interface Request {
  /** The number of the only club whose rows it reads and writes. */
  readonly club: number
  readonly method: "GET" | "PUT" | "POST"
  readonly path: string
  readonly token: string
  readonly body?: string
}

/** What a request is about, as numbers within its club. */
interface Choice {
  readonly club: number
  readonly user: number
  readonly member: number
  readonly event: number
  /** Counts the requests of a run. */
  readonly number: number
}

type Route = (choice: Choice) => readonly [method: Request["method"], path: string, body?: object]

/** Requests are about a club's next events. */
const nextEvents = 8

const within = (kind: keyof typeof ofClub, club: number, number: number) =>
  club * ofClub[kind] + (number % ofClub[kind])
const eventOf = ({ club, event }: Choice) => `events/${idOf("event", within("event", club, event))}`

/** Each route with its share of the reads, in hundredths. */
const reads: ReadonlyArray<readonly [number, Route]> = [
  [5, () => ["GET", "me"]],
  [15, () => ["GET", "dashboard"]],
  [20, () => ["GET", "events"]],
  [15, (choice) => ["GET", eventOf(choice)]],
  [15, (choice) => ["GET", `${eventOf(choice)}/replies`]],
  [5, (choice) => ["GET", `${eventOf(choice)}/undecided`]],
  [10, () => ["GET", "members"]],
  [7, ({ club, member }) => ["GET", `members/${idOf("member", within("member", club, member))}`]],
  [8, () => ["GET", "leaderboard"]]
]

/** Each route with its share of the writes, in twentieths. */
const writes: ReadonlyArray<readonly [number, Route]> = [
  [
    13,
    (choice) => [
      "PUT",
      `${eventOf(choice)}/reply`,
      { answer: ["yes", "no", "maybe"][choice.number % 3], note: `Reply ${choice.number}` }
    ]
  ],
  [
    4,
    ({ club, number }) => [
      "POST",
      "activities",
      { id: idOf("activity", 1e9 + number), sport: idOf("sport", within("sport", club, number)), minutes: 45 }
    ]
  ],
  [2, (choice) => ["PUT", eventOf(choice), { title: `Session ${choice.number}` }]],
  [1, ({ number }) => ["PUT", "me", { name: `Player ${number}`, shirt: number % 99 }]]
]

const requestOf = (route: Route, choice: Choice): Request => {
  const { club, number, user } = choice
  const [method, path, body] = route(choice)
  return {
    club,
    method,
    path: `/clubs/${idOf("club", club)}/${path}`,
    token: tokenOf(within("member", club, user)),
    ...(body && { body: JSON.stringify({ ...body, number }) })
  }
}

/** Reads everything that later requests can read in the first clubs, so that only writes cause misses afterwards. */
export const tour = (clubs: number): Array<Request> => {
  const all = Array.from({ length: clubs * ofClub.member }, (_, at) => {
    const member = at % ofClub.member
    const choice = { club: Math.floor(at / ofClub.member), user: member, member, event: member % nextEvents, number: 0 }
    return reads.map(([, route]) => requestOf(route, choice))
  }).flat()
  const keyOf = ({ path, token }: Request) => (path.endsWith("/me") ? token : path)
  return [...new Map(all.map((request) => [keyOf(request), request])).values()]
}

/** Starts the run's sequence. Each call of the result continues it, with a percentage of writes, in the first clubs. */
export const sequence = () => {
  let state = 1
  const below = (limit: number) => {
    state = (state * 48_271) % 2_147_483_647
    return state % limit
  }
  /** Draws without putting back until all cards are drawn, so that even a short run has the exact shares. */
  const deckOf = <A>(shares: ReadonlyArray<readonly [number, A]>) => {
    let cards: Array<A> = []
    return () => {
      if (cards.length === 0) cards = shares.flatMap(([count, card]) => Array<A>(count).fill(card))
      return cards.splice(below(cards.length), 1)[0]!
    }
  }
  const [read, write] = [deckOf(reads), deckOf(writes)]
  let number = 0
  return (count: number, percent: number, clubs: number): Array<Request> => {
    const kind = deckOf([
      [percent, write],
      [100 - percent, read]
    ])
    return Array.from({ length: count }, (_, at) =>
      requestOf(kind()(), {
        club: at % clubs,
        user: below(ofClub.member),
        member: below(ofClub.member),
        // The nearest events get the most requests.
        event: Math.min(below(nextEvents), below(nextEvents)),
        number: ++number
      })
    )
  }
}

/**
 * The positions of the requests that each caller makes, in their order. A club has one caller, so every response is the
 * same however the callers interleave.
 */
export const byCaller = (requests: ReadonlyArray<Request>, callers: number): Array<Array<number>> =>
  Array.from({ length: callers }, (_, caller) =>
    requests.flatMap(({ club }, at) => (club % callers === caller ? [at] : []))
  )
