/**
 * The state of a simulated raft group: which members are up and reach each other, who leads, and how much of the log
 * each member has. The transitions are pure; the members' entries are separate, in their {@link Replica}s.
 *
 * It behaves like raft as far as clients can see, but without messages: a write is immediately on all members that the
 * leader reaches, and the group immediately knows when its leader has lost the majority.
 */

import { format } from "../../core/model/NodeAddress.ts"

/** How much of the log a member has: the term of the last leader that it followed, and the number of writes. */
export interface Position {
  readonly term: number
  readonly index: number
}

export interface Member {
  /** Raft address, `host:port`; unique in the group. */
  readonly address: string
  readonly up: boolean
  readonly position: Position
  /**
   * A deposed leader that does not know of the new one considers itself the leader until this time, in milliseconds.
   */
  readonly believesUntil: number
  /**
   * Until this time, in milliseconds, the member leads a cluster of its own, like a server that was wrongly
   * bootstrapped again. It is 0 if the member does not.
   */
  readonly aloneUntil: number
}

export interface GroupState {
  /** In the order in which they joined. */
  readonly members: ReadonlyArray<Member>
  /** Pairs of addresses, as {@link link} writes them, between which no message passes in that direction. */
  readonly cuts: ReadonlySet<string>
  /** The leader, which reaches a majority; undefined while there is none. */
  readonly leader: string | undefined
  /** The most recent leader. The next election considers it last. */
  readonly lastLeader: string | undefined
  /** The time of the next election; `Infinity` if there is a leader, or none can be elected. */
  readonly electionAt: number
  readonly term: number
}

/** The duration of elections and leases, in milliseconds. */
export interface Timing {
  readonly electionTime: number
  readonly leaseTime: number
}

export interface Transfer {
  readonly from: string
  readonly to: string
}

export const empty: GroupState = {
  members: [],
  cuts: new Set(),
  leader: undefined,
  lastLeader: undefined,
  electionAt: Infinity,
  term: 0
}

const link = (from: string, to: string): string => `${from}>${to}`

const emptyLog: Position = { term: 0, index: 0 }

const isBehind = (a: Position, b: Position): boolean => a.term < b.term || (a.term === b.term && a.index < b.index)

export const find = (state: GroupState, address: string): Member | undefined =>
  state.members.find((member) => member.address === address)

const isAlone = (state: GroupState, address: string): boolean => (find(state, address)?.aloneUntil ?? 0) > 0

/**
 * Whether messages of one member arrive at the other. A member that is up reaches itself; one that leads its own
 * cluster reaches nobody else.
 */
export const reaches = (state: GroupState, from: string, to: string): boolean =>
  find(state, from)?.up === true &&
  find(state, to)?.up === true &&
  (from === to || !(isAlone(state, from) || isAlone(state, to))) &&
  !state.cuts.has(link(from, to))

/** Whether the member accepts writes: it leads the group, or its own cluster. */
export const leads = (state: GroupState, address: string): boolean =>
  state.leader === address || isAlone(state, address)

/** The members that exchange messages with this one in both directions, including itself. */
const peers = (state: GroupState, address: string): ReadonlyArray<Member> =>
  state.members.filter((other) => reaches(state, address, other.address) && reaches(state, other.address, address))

const isMajority = (state: GroupState, count: number): boolean => count * 2 > state.members.length

const hasQuorum = (state: GroupState, address: string): boolean => isMajority(state, peers(state, address).length)

const update = (state: GroupState, address: string, change: Partial<Member>): GroupState => ({
  ...state,
  members: state.members.map((member) => (member.address === address ? { ...member, ...change } : member))
})

/** The members that the leader's messages reach, except itself: its followers. */
export const followers = (state: GroupState): ReadonlyArray<string> => {
  const { leader } = state
  return leader === undefined
    ? []
    : state.members.flatMap(({ address }) => (address !== leader && reaches(state, leader, address) ? [address] : []))
}

/**
 * The leader that a member names; undefined if it knows none. A deposed leader may still name itself, and so does a
 * member that leads its own cluster. Until the others have elected a new leader, they still name such a member: they
 * have not noticed that it was gone.
 */
export const leaderKnownTo = (state: GroupState, address: string, now: number): string | undefined => {
  const { lastLeader, leader } = state
  if (leader !== undefined && reaches(state, leader, address)) return leader
  const member = find(state, address)
  if (member?.up !== true) return undefined
  if (member.believesUntil > now || member.aloneUntil > 0) return address
  return leader === undefined && lastLeader !== undefined && isAlone(state, lastLeader) ? lastLeader : undefined
}

/** A free address on a host: raft's port, or the next that no member has. */
export const freeAddress = (state: GroupState, host: string): string => {
  for (let port = 11_000; ; port++) {
    const address = format(host, port)
    if (find(state, address) === undefined) return address
  }
}

export const lead = (state: GroupState, address: string): GroupState => {
  const term = state.term + 1
  const position = find(state, address)?.position ?? emptyLog
  const leading: GroupState = {
    ...state,
    leader: address,
    lastLeader: address,
    electionAt: Infinity,
    term
  }
  const following = followers(leading)
  return {
    ...leading,
    members: leading.members.map((member) => {
      const isFollower = following.includes(member.address)
      if (member.address !== address && !isFollower) return member
      // Members whose log equals the new leader's move to the new term with it. The others have to catch up.
      const inStep = member.position.term === position.term && member.position.index === position.index
      return { ...member, believesUntil: 0, position: inStep ? { term, index: position.index } : member.position }
    })
  }
}

/**
 * Elects the first member that can win: it reaches a majority of members whose logs are not ahead of its own. The
 * previous leader is considered last.
 */
export const elect = (state: GroupState): GroupState => {
  const after = state.members.findIndex(({ address }) => address === state.lastLeader) + 1
  const candidates = [...state.members.slice(after), ...state.members.slice(0, after)]
  const winner = candidates.find(({ address, position }) =>
    isMajority(state, peers(state, address).filter((voter) => !isBehind(position, voter.position)).length)
  )
  return winner === undefined ? { ...state, electionAt: Infinity } : lead(state, winner.address)
}

/**
 * The next time at which the group changes by itself: an election ends, or a member stops leading its own cluster.
 * Otherwise `Infinity`.
 */
export const nextChange = (state: GroupState): number =>
  state.members.reduce((next, { aloneUntil }) => (aloneUntil > 0 ? Math.min(next, aloneUntil) : next), state.electionAt)

/**
 * The group at a later time: an election that has ended has a leader, and a member that no longer leads its own cluster
 * returns to the group, empty.
 */
export const settle = (state: GroupState, timing: Timing, now: number): GroupState => {
  const at = nextChange(state)
  if (at > now) return state
  if (at === state.electionAt) return settle(elect(state), timing, now)
  return settle(
    reconsider(
      rejoined(state, ({ aloneUntil }) => aloneUntil === at),
      timing,
      at
    ),
    timing,
    now
  )
}

/** The selected members that lead their own clusters return to the group, empty. */
const rejoined = (state: GroupState, concerns: (member: Member) => boolean): GroupState => ({
  ...state,
  members: state.members.map((member) =>
    member.aloneUntil > 0 && concerns(member) ? { ...member, aloneUntil: 0, position: emptyLog } : member
  )
})

/**
 * Selects the members that lack entries, each with the member to copy from: its leader or, if there is none, the one
 * with the most entries of those that reach it.
 */
export const catchUp = (state: GroupState): readonly [GroupState, ReadonlyArray<Transfer>] => {
  const { leader } = state
  const transfers: Array<Transfer> = []
  const members = state.members.map((member) => {
    if (!member.up || member.address === leader) return member
    const sources = state.members.filter(({ address }) => reaches(state, address, member.address))
    const source =
      leader === undefined
        ? sources.reduce((most, other) => (isBehind(most.position, other.position) ? other : most), member)
        : (sources.find(({ address }) => address === leader) ?? member)
    if (source.position.term === member.position.term && source.position.index === member.position.index) return member
    transfers.push({ from: source.address, to: member.address })
    const believesUntil = source.address === leader ? 0 : member.believesUntil
    return { ...member, position: source.position, believesUntil }
  })
  return transfers.length === 0 ? [state, transfers] : [{ ...state, members }, transfers]
}

/**
 * Decides who leads after members or their connections change. The leader stays as long as it reaches a majority; a
 * deposed one that still considers itself the leader is reinstated; otherwise there is an election, if one can be won.
 */
export const reconsider = (state: GroupState, { electionTime, leaseTime }: Timing, now: number): GroupState => {
  const { leader } = state
  if (leader !== undefined) {
    if (hasQuorum(state, leader)) return state
    return reconsider(
      { ...update(state, leader, { believesUntil: now + leaseTime }), leader: undefined },
      { electionTime, leaseTime },
      now
    )
  }
  const returning = state.members.find(
    ({ address, believesUntil, up }) => up && believesUntil > now && address === state.lastLeader
  )
  if (returning !== undefined && hasQuorum(state, returning.address)) {
    return {
      ...update(state, returning.address, { believesUntil: 0 }),
      leader: returning.address,
      electionAt: Infinity
    }
  }
  const canElect = state.members.some(({ address }) => hasQuorum(state, address))
  return { ...state, electionAt: canElect ? Math.min(state.electionAt, now + electionTime) : Infinity }
}

/** A node joins, up and empty. The first one leads immediately. */
export const join = (state: GroupState, address: string): GroupState => {
  const joined: GroupState = {
    ...state,
    members: [...state.members, { address, up: true, position: emptyLog, believesUntil: 0, aloneUntil: 0 }]
  }
  return joined.members.length === 1 ? lead(joined, address) : joined
}

/** The member is down until it starts again. A leader that stops knows that it no longer leads. */
export const stop = (state: GroupState, address: string): GroupState => ({
  ...update(state, address, { up: false, believesUntil: 0, aloneUntil: 0 }),
  leader: state.leader === address ? undefined : state.leader
})

/** The member is up again: empty, or with its old entries if `keep` is set. */
export const start = (state: GroupState, address: string, keep: boolean): GroupState =>
  update(state, address, { up: true, ...(keep ? {} : { position: emptyLog }) })

export const leave = (state: GroupState, address: string): GroupState => {
  const gone = heal(stop(state, address), address)
  return { ...gone, members: gone.members.filter((member) => member.address !== address) }
}

/** A running member loses its entries and leads its own cluster until this time. */
export const bootstrap = (state: GroupState, address: string, until: number): GroupState =>
  find(state, address)?.up === true
    ? {
        ...update(state, address, { aloneUntil: until, believesUntil: 0, position: emptyLog }),
        leader: state.leader === address ? undefined : state.leader
      }
    : state

export const stepDown = (state: GroupState): GroupState => ({ ...state, leader: undefined })

/** Counts a committed write in the logs of the leader and its followers. */
export const commit = (state: GroupState): GroupState => {
  const following = followers(state)
  return {
    ...state,
    members: state.members.map((member) =>
      member.address === state.leader || following.includes(member.address)
        ? { ...member, position: { term: state.term, index: member.position.index + 1 } }
        : member
    )
  }
}

export const cut = (state: GroupState, from: string, to: string): GroupState => ({
  ...state,
  cuts: new Set([...state.cuts, link(from, to)])
})

/** Stops all messages between these members and the others. */
export const partition = (state: GroupState, side: ReadonlyArray<string>): GroupState => ({
  ...state,
  cuts: new Set([
    ...state.cuts,
    ...state.members.flatMap(({ address }) =>
      side.includes(address) ? [] : side.flatMap((member) => [link(address, member), link(member, address)])
    )
  ])
})

/** Restores all messages, or those of one member. The members concerned no longer lead clusters of their own. */
export const heal = (state: GroupState, address?: string): GroupState => ({
  ...rejoined(state, (member) => address === undefined || member.address === address),
  cuts:
    address === undefined
      ? new Set()
      : new Set([...state.cuts].filter((direction) => !direction.split(">").includes(address)))
})
