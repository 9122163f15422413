/**
 * Draws races on purpose: a load or a slow reply begins, what it depends on is invalidated, and somebody reads again. A
 * program is about one entry, key 0 of store 0, and has several races for it.
 */
import {
  type Action,
  effective,
  isConsistent,
  isRemoval,
  listedTag,
  lookingWays,
  type Program,
  type Read,
  recoveryTime,
  type Step,
  type Trouble,
  unstorables
} from "../Program.ts"
import { stallOf } from "./consistency.ts"
import { type Draw, flag, maybe, several } from "./draws.ts"
import { isListening, type Setting } from "./setting.ts"
import { subjectOf } from "./subject.ts"

/** A client waits so long before it first sends an invalidation again. */
const firstRetryPause = 25

/** Sets or removes `keepStale`, in the calls that have a form with this option. */
const withKeepStale = (action: Action, keeps: boolean): Action => {
  if (action.do === "clear" && keeps) return { ...action, do: "expireAll", keepStale: true }
  if (action.do !== "expire" && action.do !== "expireTags" && action.do !== "expireAll") return action
  const { keepStale, ...call } = action
  return keeps ? { ...call, keepStale: true } : call
}

export const races = (random: Draw, setting: Setting): Omit<Program, "seed"> => {
  const { between, chance, int, pick, weighted } = random
  const { clients, server, tenants } = setting
  const subject = subjectOf(random, setting)
  const steps: Array<Step> = []
  const troubles: Array<Trouble> = []
  /** The other tenant makes that share of the reads too, at once or a moment later. Neither may notice the other. */
  const mirrors = tenants === undefined ? 0 : pick([0, 0.5, 1])
  const add = (at: number, client: number, actions: ReadonlyArray<Action>, more?: Partial<Step>) => {
    const step = { at: Math.round(10 * at) / 10, client, ...more, actions }
    steps.push(step)
    if (
      more?.tenant === undefined &&
      actions.every((action) => "key" in action && "takes" in action) &&
      chance(mirrors)
    )
      steps.push({ ...step, at: step.at + pick([0, 8]), tenant: 1 })
  }
  const anyone = () => int(0, clients.length - 1)
  const anyNode = () => maybe(random, server.isCluster ? 0.6 : 0, () => ({ node: int(0, 2) }))
  const readAgain = (): Read => (chance(0.15) ? { ...subject.read(1), do: pick(lookingWays) } : subject.read(1))
  const storingNothing = (share: number) =>
    maybe(random, share, () => ({ gives: pick(["failure", "absence", ...unstorables] as const) }))

  /** Somebody invalidates the entry, or does something like it that must leave the entry alone. */
  const intrude = (at: number, client: number) =>
    weighted<() => void>([
      [8, () => add(at, client, subject.invalidate())],
      [1, () => add(at, client, [{ do: "add", store: 0, key: 0 }])],
      [
        0.5,
        () =>
          add(at, client, [
            pick<Action>([
              { do: "delete", store: 0, key: 1 },
              { do: "expireTags", tags: ["unused"] }
            ])
          ])
      ],
      [tenants ? 3 : 0, () => add(at, client, subject.invalidate(), { tenant: 1 })]
    ])()

  /** Each race begins at a time, and gives the time by which it is over. Client `a` is the one that might get it wrong. */
  type Race = (at: number, a: number, b: number) => number

  const slowLoad: Race = (at, a, b) => {
    const takes = pick([200, 200, 1500])
    add(
      at,
      a,
      [{ ...subject.read(takes), ...storingNothing(0.1) }],
      maybe(random, 0.05, () => ({ givesUpAfter: takes / 2 }))
    )
    const during = at + takes * between(0.1, 0.6)
    intrude(during, chance(0.75) ? b : a)
    if (chance(0.7))
      add(
        during + 20,
        a,
        [subject.read(pick([1, takes]))],
        maybe(random, 0.2, () => ({ callers: 2 }))
      )
    if (chance(0.3)) add(during + 30, b, [subject.read(pick([1, takes]))])
    return at + 2 * takes + 200
  }

  /** A load that stores nothing meets no fence, so only the client can keep its result from a later caller. */
  const unstoredLoad: Race = (at, a, b) => {
    const read = subject.read(200)
    const { ttl } = subject.stores[0] ?? {}
    const first = weighted<Read>([
      [1, { ...read, gives: "failure" }],
      [1, { ...read, do: "getOrElseMany", gives: "absence" }],
      [1, { ...read, gives: "a value that is too large" }],
      [ttl?.isFunction ? 3 : 0, { ...read, gives: "a value not worth keeping" }]
    ])
    add(at, a, [first])
    // Nor may it harm another client's load, which ends later.
    if (chance(0.4)) add(at + 80, b, [subject.read(200)])
    else {
      intrude(at + 80, b)
      add(at + 120, a, [{ ...subject.read(1), do: first.do }])
    }
    return at + 500
  }

  /** The first caller gives up, and so may the one who takes its place, while others go on waiting. */
  const interruptedLoad: Race = (at, a, b) => {
    add(at, a, [subject.read(400)], { givesUpAfter: 100 })
    add(
      at + 20,
      a,
      [{ ...subject.read(200), ...storingNothing(0.3) }],
      maybe(random, 0.6, () => ({ givesUpAfter: 150 }))
    )
    add(at + 40, a, [subject.read(200)], { callers: 2 })
    if (chance(0.6)) intrude(at + between(50, 280), b)
    add(at + 290, a, [subject.read(1)])
    return at + 900
  }

  /** A load is so slow that later callers ask the cache before they join it, or take it for hung. */
  const hungLoad: Race = (at, a, b) => {
    // A reload in the background is interrupted after a minute.
    const reloads = subject.stores.some(({ refreshAhead, staleFor }) => refreshAhead || staleFor !== undefined)
    const takes = reloads || isListening(setting) ? 8000 : pick([8000, 70_000])
    add(at, a, [subject.read(takes)])
    add(at + 100, a, [subject.read(pick([1, takes / 4]))], { callers: 2 })
    if (chance(0.5)) add(at + between(200, takes), b, [subject.read(1)])
    if (chance(0.6)) intrude(at + between(200, takes), pick([a, b]))
    for (const share of [0.7, 0.9]) add(at + share * takes, a, [subject.read(1)])
    return at + 1.5 * takes
  }

  /** A caller names a tag that the entry lacks, or that the load which it joins does. */
  const otherTag: Race = (at, a, b) => {
    const naming = (): Read => ({ ...subject.read(1), extraTag: "named" })
    const takes = pick([1, 200])
    if (chance(0.3)) add(at, a, [{ do: "put", store: 0, key: 0 }])
    else add(at, a, [subject.read(takes)])
    if (chance(0.4)) add(at + 40, a, [naming()])
    if (chance(0.8))
      add(at + 80, pick([a, b]), [{ do: "expireTags", tags: ["named"], ...flag(random, 0.2, "keepStale") }])
    for (const after of [120, 400]) for (const read of [subject.read(1), naming()]) add(at + after, a, [read])
    return at + 600
  }

  const twoLoads: Race = (at, a, b) => {
    const [first, second] = [pick([20, 200]), pick([20, 200])]
    add(at, a, [{ ...subject.read(first), key: pick([0, 0, 1]), ...storingNothing(0.3) }])
    add(at + pick([0, 0, 0.3, 10]), b, [subject.read(second)])
    return at + first + second + 100
  }

  /** The loads of two entries ask one resolver for their parts, and the subject's load is not the first. */
  const sharedBatch: Race = (at, a, b) => {
    const { inner = [], ...outer } = subject.read(1)
    const read: Read = {
      ...outer,
      do: "getOrElse",
      inner: inner.map((part) => ("key" in part ? { ...part, isInResolver: true } : part))
    }
    for (const key of [1, 0]) add(at, a, [{ ...read, key }])
    intrude(at + 300, b)
    return at + 400
  }

  const slowReplies: Race = (at, a, b) => {
    const delay = 60
    troubles.push({ at: at - 1, is: "lag", client: a, delay, lasts: 900, ...anyNode() })
    // The replies are those of a lookup, of a wait for another client's load, or of the client's own load.
    const loads = pick([0, 0, 100])
    if (loads > 0) add(at - 5, b, [subject.read(loads)])
    add(at, a, [subject.read(pick([1, 20]))])
    if (chance(0.3)) add(at + 1, a, [{ ...subject.read(1), do: "getOrElse" }])
    let during = at + between(5, 40) + (loads > 0 ? pick([1, 2, 3]) : pick([0, 0, 0, 1, 2])) * delay
    for (let left = pick([1, 2]); left > 0; left--, during += delay) {
      intrude(during, b)
      add(during + 10, a, [readAgain()])
    }
    return at + 1000
  }

  /** The replies to a client that waits for a lock are slow, and the holder goes on writing after its load. */
  const lockWait: Race = (at, a, b) => {
    const read = (takes: number): Read => ({ ...subject.read(takes), do: "getOrElse" })
    troubles.push({ at: at - 1, is: "lag", client: a, delay: 60, lasts: 1200 })
    add(at - 20, b, [read(300)])
    add(at, a, [read(1)])
    for (let during = at + between(320, 380); during < at + 600; during += 50) {
      if (chance(0.7)) add(during, b, [{ do: "put", store: 0, key: 0 }])
      else intrude(during, b)
      add(during + 10, a, [read(1)])
    }
    return at + 1400
  }

  /** A near cache holds a neighbour, an absence or the parts of the entry when another client invalidates them. */
  const lateNearCache: Race = (at, a, b) => {
    const held = subject.parts?.() ?? [
      pick<Read>([
        { ...subject.read(1), key: 1 },
        { do: "get", store: 0, key: 0 }
      ])
    ]
    add(at, a, [...held, ...held])
    add(at + 300, b, subject.invalidate())
    add(at + 320, a, [subject.read(1)])
    return at + 600
  }

  /** A consistent near cache holds the entry, and its channel has not reported the invalidation when it is read. */
  const unreportedWrite: Race = (at, a, b) => {
    add(at, a, [subject.read(1), subject.read(1)])
    add(at + 100, a, [readAgain(), readAgain()])
    if (chance(0.3)) {
      // A confirmation from before the write is still on its way when the next read begins.
      troubles.push({ at: at + 179, is: "stall", client: a, lasts: 400, delay: 120 })
      add(at + 180, a, [readAgain()])
    } else if (chance(0.8)) troubles.push(stallOf(random, setting, at + 199, a))
    else troubles.push({ at: at + 199, is: "pause", client: a, lasts: pick([40, 600]) })
    intrude(at + 200, b)
    for (const after of [pick([204, 220]), between(220, 800), between(800, 1500)])
      add(at + after, a, [readAgain(), readAgain()], { ...flag(random, 0.4, "isTogether"), callers: pick([1, 1, 2]) })
    return at + pick([1600, 3000])
  }

  /**
   * A request has its confirmation when the entry is invalidated. Then it reads again, beside its forks and later
   * callers. Its read of two keys may need the server for the other one, and so stay in flight for them to join.
   */
  const longRequest: Race = (at, a, b) => {
    const both = (): Read => ({ ...subject.read(1), do: pick(["getOrElseMany", "rows"] as const), withOther: true })
    add(at, a, [subject.read(1), subject.read(1)])
    if (chance(0.7)) add(at + 50, b, [{ do: "delete", store: 0, key: 1 }])
    add(at + 100, a, [subject.read(1), subject.read(1)])
    const rest = several(int(1, 3), (): ReadonlyArray<Action> => {
      const fork: Action = { do: "fork", actions: [pick([readAgain, both])()], ...flag(random, 0.3, "isTogether") }
      return weighted<ReadonlyArray<Action>>([
        [4, [fork, both()]],
        [1, [fork, readAgain()]],
        [1, [readAgain()]],
        [1, [...subject.invalidate(), readAgain()]],
        [1, [{ do: "pause", takes: pick([20, 1100]) }, readAgain()]]
      ])
    })
    // The request keeps its confirmation only if it waits for its near cache, as for a slow read of the other key.
    const isSlowRead = chance(0.5)
    if (isSlowRead) troubles.push({ at: at + 199, is: "lag", client: a, lasts: 60, delay: 45 })
    // Its next confirmation leaves beside the fill after a load, and at once after a write.
    const pause: Action = { do: "pause", takes: 100 }
    const removal: Action = { do: "delete", store: 2, key: 1 }
    const load: Action = { do: "getOrElse", store: 2, key: 1, takes: 100 }
    const wait: ReadonlyArray<Action> = isSlowRead
      ? [{ do: "get", store: 0, key: 1 }]
      : pick([[pause], [removal, load, readAgain()], [pause, removal, readAgain()]])
    add(at + 200, a, [readAgain(), ...wait, ...rest.flat()], { isTogether: true })
    if (chance(0.85)) troubles.push(stallOf(random, setting, at + 249, a))
    intrude(at + 250, pick([a, b, b, b, b]))
    for (const after of [between(298, 306), 320])
      if (chance(0.4)) add(at + after, a, [readAgain()], flag(random, 0.5, "isTogether"))
    return at + pick([1600, 3000])
  }

  /**
   * A consistent near cache has the entry's tags from the other key, and lacks the entry. One of them is expired without
   * a report, before the read or during its request. The entry on the server is older or newer than that.
   */
  const heldVersions: Race = (at, a, b) => {
    const { withOther, ...alone } = subject.read(1)
    const other: Read = { ...alone, key: 1 }
    add(at, b, [alone])
    add(at + 100, a, [other, other, other])
    troubles.push({ at: at + 219, is: "stall", client: a, lasts: pick([400, 900]) })
    add(at + 220, b, subject.invalidate())
    if (chance(0.5)) add(at + 280, b, [alone])
    if (chance(0.4)) add(at + 300, a, [readAgain()], flag(random, 0.5, "isTogether"))
    else {
      troubles.push({ at: at + 199, is: "lag", client: a, lasts: 20, delay: 150 })
      add(
        at + 200,
        a,
        [
          { do: "get", store: 1, key: 1 },
          { ...alone, takes: 100 }
        ],
        { isTogether: true }
      )
      if (chance(0.5)) add(at + 400, a, [subject.read(1)])
    }
    return at + 1600
  }

  const openTransaction: Race = (at, a, b) => {
    const changes = subject.invalidate()
    const body: ReadonlyArray<Action> = chance(0.5)
      ? [{ do: "transaction", actions: changes, ...flag(random, 0.2, "rollsBack") }]
      : changes
    const actions = pick([body, [...body, subject.read(1)], [subject.read(1), ...body]])
    add(at, b, [{ do: "transaction", actions, takes: 200, ...flag(random, 0.2, "rollsBack") }])
    add(at + 100, pick([a, a, b]), [subject.read(pick([1, 1, 200]))])
    return at + 400
  }

  const troubledLoad: Race = (at, a, b) => {
    add(at, a, [subject.read(1500)])
    intrude(at + 200, b)
    const where = { at: at + pick([150, 250, 250]), ...anyNode() }
    const lasts = pick([30, 30, 500, 3000])
    troubles.push(
      weighted<Trouble>([
        [3, { ...where, is: "restart", lasts, loses: 100 }],
        [1, { ...where, is: "restart", lasts }],
        [1, { ...where, is: "cut", lasts, client: pick([a, b]) }],
        [1, { ...where, is: "reset" }],
        [2, { ...where, is: "eviction", ...pick([{}, { tag: listedTag }, { store: 0, key: 0 }]) }]
      ])
    )
    if (chance(0.5)) add(at + 1000, a, [readAgain()])
    return at + pick([1800, 1800, 9000])
  }

  /** Callers come while the servers are away. */
  const outage: Race = (at, a, b) => {
    troubles.push({ at, is: "restart", lasts: 3000, ...anyNode() })
    add(at + 100, a, [subject.read(200)], { callers: pick([1, 2]) })
    if (chance(0.3)) intrude(at + 200, b)
    return at + pick([3500, 9000])
  }

  /** An invalidation meets an outage. Its client reads during that, and when the server is back before the retry. */
  const failedInvalidation: Race = (at, a, b) => {
    add(at, pick([a, b]), [subject.read(pick([1, 1, 1500]))])
    add(at + 100, a, [readAgain()])
    const trouble = weighted([
      [3, { is: "restart", lasts: pick([500, 3000]) }],
      [1, { is: "cut", lasts: 6000, client: a }]
    ] as const)
    troubles.push({ at: at + 200, ...trouble, ...(chance(0.5) ? anyNode() : {}) })
    const changes = subject.invalidate()
    add(at + 210, a, chance(0.2) ? [{ do: "transaction", actions: changes }] : changes)
    const back = at + 200 + trouble.lasts
    if (chance(0.3)) add(back + between(0, 250), a, subject.invalidate())
    for (const after of [-100, 5, between(20, 300), between(300, 1100)]) add(back + after, a, [readAgain()])
    return back + (trouble.lasts < 1000 ? 1200 : recoveryTime + 200)
  }

  /** The caller of an invalidation gives up, and its client reads before the retry. */
  const interruptedInvalidation: Race = (at, a, b) => {
    // Each round trip takes 10 ms, so it gives up in the first, second or third. A load may end before the retry too.
    const givesUpAfter = pick([5, 5, 15, 25])
    add(at, pick([a, a, b]), [subject.read(pick([1, 110 + givesUpAfter, 200]))])
    troubles.push({ at: at + 99, is: "lag", client: a, delay: 10, lasts: givesUpAfter })
    add(at + 100, a, subject.invalidate(), { givesUpAfter })
    add(at + 111 + givesUpAfter, a, [readAgain()])
    return at + 500
  }

  /** The caller of a slow write gives up, or the write fails, and the old row is read again before it has changed. */
  const slowWrite: Race = (at, a, b) => {
    const write: Action = {
      do: "transaction",
      isPipeline: true,
      actions: removals(),
      takes: 200,
      ...flag(random, 0.2, "rollsBack")
    }
    const actions: ReadonlyArray<Action> = chance(0.2) ? [{ do: "transaction", actions: [write], takes: 50 }] : [write]
    add(
      at,
      b,
      actions,
      maybe(random, 0.7, () => ({ givesUpAfter: pick([50, 150, 200.5]) }))
    )
    add(at + 100, pick([a, a, b]), [subject.read(pick([1, 1, 200]))])
    if (!write.rollsBack) return at + 500
    // What is cached after a failed write is removed once more.
    for (const after of [500, 4000]) add(at + after, a, [subject.read(1)])
    return at + 6000
  }

  /**
   * A load makes the versions of its tags and stores nothing, while another load stores the entry. That must outlast the
   * ten minutes to which the first load shortens its versions.
   */
  const versionInVain: Race = (at, a, b) => {
    const read = subject.read(pick([20, 100]))
    add(at, a, [{ ...read, key: 1, gives: pick(["failure", "a value that is too large"] as const) }])
    add(at + pick([0, 10, 25, 105]), pick([a, b, b]), [subject.read(pick([1, 15, 200]))])
    if (chance(0.3)) add(at + pick([22, 24, 102, 104]), b, subject.invalidate())
    // A server keeps a version for a minute more. One that ended during the next load would cost a load (L4).
    return at + 720_000
  }

  /**
   * The invalidations of a part and of the entry meet an outage, which may end between them or concern one node. Another
   * client builds the entry again and again around their retries.
   */
  const orderedRetries: Race = (at, a, b) => {
    add(at, b, [subject.read(1)])
    const lasts = pick([500, 3000])
    const isCut = server.isCluster && clients[a]?.failover !== undefined
    troubles.push({ at: at + 200, lasts, ...(isCut ? { is: "cut", client: a, node: int(0, 2) } : { is: "restart" }) })
    // Slow replies leave time for a read between two retries.
    troubles.push({ at: at + 200 + lasts, is: "lag", client: a, delay: 60, lasts: 1500 })
    const changes = removals()
    const pause: Read = { do: "refresh", store: 2, key: 1, takes: lasts, gives: "failure" }
    add(
      at + 210,
      a,
      weighted<ReadonlyArray<Action>>([
        [2, changes],
        [2, [...changes.slice(0, 1), pause, ...changes.slice(1)]],
        [1, [{ do: "transaction", isPipeline: true, actions: changes }]]
      ])
    )
    add(at + 150 + lasts, b, [subject.read(1)])
    for (let after = 20; after < 1200; after += between(40, 160)) add(at + 200 + lasts + after, b, [subject.read(1)])
    return at + 400 + lasts + recoveryTime + 1000
  }

  const removals = () =>
    invalidateFully().map(
      (action): Action =>
        "key" in action && !isRemoval(action) ? { do: "delete", store: action.store, key: 0 } : action
    )

  const invalidateFully = () => subject.invalidate().map((action) => withKeepStale(action, false))

  /**
   * The reply to an invalidation, or to its retry, is slow. Meanwhile the entry is loaded again, and the caller of a second
   * invalidation gives up. That reply must not count for the second one.
   */
  const secondInvalidation: Race = (at, a, b) => {
    const [delay, givesUpAfter, isRetried] = [60, 5, chance(0.5)]
    add(at, a, [subject.read(1)])
    troubles.push({ at: at + 99, is: "lag", client: a, delay, lasts: 400 })
    add(at + 100, a, invalidateFully(), isRetried ? { givesUpAfter } : {})
    // A tag's version is read before it is written.
    const readsBefore = subject.endsByTag ? 1 : pick([0, 0, 1])
    const writtenAt = at + 100 + (isRetried ? givesUpAfter + firstRetryPause : 0) + readsBefore * delay
    add(writtenAt + 10, b, [subject.read(1)])
    add(writtenAt + between(35, 52), a, invalidateFully(), { givesUpAfter })
    add(writtenAt + delay + 10, a, [readAgain()])
    return at + 1200
  }

  /** The caller of an invalidation gives up, and a write that may leave the old value succeeds before the retry. */
  const writeBeforeRetry: Race = (at, a) => {
    add(at, a, [subject.read(1)])
    troubles.push({ at: at + 99, is: "lag", client: a, delay: 8, lasts: 5 })
    add(at + 100, a, invalidateFully(), { givesUpAfter: 5 })
    const second = subject.invalidate().map((action) => withKeepStale(action, true))
    add(at + 112, a, chance(0.85) ? second : [{ do: "add", store: 0, key: 0 }])
    return at + pick([125, 500])
  }

  /** A server falls silent before a read or in the middle of it, and more reads follow. */
  const silence: Race = (at, a, b) => {
    const lasts = pick([900, 3000])
    troubles.push({ at: at + pick([-1, between(0, 4), 15]), is: "cut", client: a, lasts, ...anyNode() })
    add(at, a, [subject.read(20)], { callers: pick([1, 2]) })
    if (chance(0.5)) intrude(at + 100, pick([a, b]))
    for (const after of [600, lasts - 200]) add(at + after, a, [readAgain()])
    return at + lasts + 1100
  }

  /** A hit is audited while the invalidation of its rows is on its way. */
  const auditedHit: Race = (at, a, b) => {
    add(at, a, [subject.read(1)])
    troubles.push({ at: at + 99, is: "lag", client: b, delay: 60, lasts: 300 })
    add(at + 100, b, subject.invalidate())
    add(at + pick([95, 105]), a, [subject.read(20)])
    return at + pick([300, 2000])
  }

  /** A stale value is read again and again, while its reloads fail. */
  const failingReloads: Race = (at, a, b) => {
    add(at, a, [subject.read(1)])
    add(at + 200, b, [{ do: "expire", store: 0, key: 0, keepStale: true }])
    if (tenants !== undefined) add(at + 220, b, [{ do: "expire", store: 0, key: 0, keepStale: true }], { tenant: 1 })
    for (const after of [400, 500, 600]) add(at + after, a, [{ ...subject.read(1), gives: "failure" }])
    return at + 700
  }

  const noRace: Race = (at, _, b) => {
    intrude(at, b)
    return at + 20
  }

  const long = isListening(setting) ? [] : [7000, 70_000, 2_000_000]
  let at = 200
  for (const _ of several(int(2, 4), () => 0)) {
    const a = setting.hasManyTags && chance(0.7) ? clients.findIndex(isConsistent) : anyone()
    const b = (a + int(1, clients.length - 1)) % clients.length
    // What came before decides which of the keys and versions the servers and the near caches have.
    for (const actions of several(pick([0, 1, 1, 2]), subject.prelude)) {
      add(at, pick([a, a, b]), actions)
      at += 100
    }
    const race = weighted<Race>([
      [5, slowLoad],
      [3, unstoredLoad],
      [2, twoLoads],
      [2, interruptedLoad],
      // A store with `timeout.hard` interrupts such a load.
      [subject.stores.some(({ timeout }) => timeout?.hard !== undefined) ? 0 : 1, hungLoad],
      [effective(subject.stores[0] ?? {}).expiry === undefined ? 0 : 2, otherTag],
      [subject.parts === undefined ? 0 : 3, sharedBatch],
      [subject.stores[0]?.lock ? 5 : 0, lockWait],
      [clients[a]?.layers.some((layer) => typeof layer === "object") ? 5 : 0, lateNearCache],
      [isConsistent(clients[a]!) ? 20 : 0, unreportedWrite],
      [isConsistent(clients[a]!) ? 40 : 0, longRequest],
      [isConsistent(clients[a]!) && subject.endsByTag ? (setting.hasManyTags ? 100 : 10) : 0, heldVersions],
      [3, slowReplies],
      [1.5, openTransaction],
      [2.5, slowWrite],
      // Only the first race finds no versions.
      [
        steps.length === 0 &&
        subject.endsByTag &&
        (effective(subject.stores[0] ?? {}).ttl?.millis ?? Infinity) > 720_000
          ? 8
          : 0,
        versionInVain
      ],
      [subject.parts === undefined ? 0 : subject.endsByTag ? 0.5 : 10, orderedRetries],
      [1.5, troubledLoad],
      [1, outage],
      [1.5, failedInvalidation],
      [2.5, interruptedInvalidation],
      // Most calls with a key are sent at once, and so reach the server even if their caller gives up.
      [subject.endsByTag ? 7 : 1, secondInvalidation],
      [subject.endsByTag && subject.stores[0]?.staleFor !== undefined ? 5 : 0.5, writeBeforeRetry],
      [effective(subject.stores[0] ?? {}).readTimeout === undefined ? 0 : 2, silence],
      [subject.stores[0]?.audit === undefined ? 0 : 5, auditedHit],
      [subject.stores[0]?.staleFor === undefined ? 0 : 1.5, failingReloads],
      [1.5, noRace]
    ])
    // Most races need a load, and so an entry that is missing or stale.
    if (steps.length > 0 && chance(race === noRace ? 0 : race === slowReplies ? 0.4 : 0.85))
      add(at, b, subject.invalidate())
    at = race(at + 100, a, b)
    for (const client of pick([
      [a, b],
      [b, a],
      [a, a, b],
      [b, a, b]
    ])) {
      add(at, client, [readAgain()])
      at += pick([60, 60, 300])
    }
    if (chance(0.4)) {
      at += pick([2500, 3500, ...long])
      add(at, anyone(), [readAgain()])
      at += 100
    }
  }
  return { ...setting, stores: subject.stores, steps: steps.sort((one, other) => one.at - other.at), troubles }
}
