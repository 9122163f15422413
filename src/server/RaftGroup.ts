/**
 * A simulated raft cluster in one process, as its clients see it: a leader that accepts writes, followers that apply
 * them a little later, and a period without a leader after each loss of one. Members can be cut off from each other,
 * lag, and restart empty. It uses the Effect `Clock`, at each request or read of its state; no timer runs.
 *
 * A write is committed if the leader reaches a majority, and is immediately on all members that it reaches. So no write
 * is lost as long as one of them stays up. Real servers need a majority for that.
 */

import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { illegal } from "../core/model/shown.ts"
import { type DurationLike, durationMillis, type ShortText } from "../core/model/Ttl.ts"
import { Fences } from "./node/Fences.ts"
import type { Keyspace, Write } from "./node/Keyspace.ts"
import * as GroupState from "./simulation/GroupState.ts"
import * as Replica from "./simulation/Replica.ts"

/**
 * The timing of a {@link RaftGroup}.
 *
 * @category options
 * @since 0.1.0
 */
export interface RaftGroupOptions {
  /**
   * How much later than the leader the followers apply a write, and how long a restarted or reconnected member takes to
   * catch up. Default: 0.
   */
  readonly replicationDelay?: DurationLike | ShortText | undefined
  /** How long the group has no leader after losing it, or after regaining a majority. Default: 1 second. */
  readonly electionTime?: DurationLike | ShortText | undefined
  /**
   * How long a leader that has lost its majority still considers itself the leader: it names itself in `getLeader` and
   * serves reads, but rejects writes. It stops as soon as it hears of another leader. Default: 0.
   */
  readonly leaseTime?: DurationLike | ShortText | undefined
}

/**
 * A simulated raft cluster. Its members are the nodes that are created with it; the first one leads immediately. They
 * are identified by their raft addresses, a node's `raftAddress`; any other name is a defect.
 *
 * @category models
 * @since 0.1.0
 */
export interface RaftGroup {
  /** The raft addresses of the members, in the order in which they joined. */
  readonly members: Effect.Effect<ReadonlyArray<string>>
  /** The raft address of the leader that reaches a majority; none without one. */
  readonly leader: Effect.Effect<Option.Option<string>>
  /** The leader becomes a follower, and after the election time another member leads. Does nothing without a leader. */
  readonly stepDown: Effect.Effect<void>
  /** Drops all messages from the member `from` to the member `to`. The other direction stays as it is. */
  readonly cut: (from: string, to: string) => Effect.Effect<void>
  /** Cuts these members off from all others, in both directions. Clients still reach them. */
  readonly partition: (members: ReadonlyArray<string>) => Effect.Effect<void>
  /**
   * Makes the member lose its entries and lead a cluster of its own for `duration`, like a real server that was started
   * with the arguments that once formed the group. It answers and accepts writes, which are lost when the time is over.
   * Then it copies the entries of the other members. Until those have elected a new leader, they still name it as their
   * leader. Does nothing to a stopped member.
   */
  readonly bootstrap: (member: string, duration: DurationLike) => Effect.Effect<void>
  /** From the next write on, the member applies each write `delay` later than the `replicationDelay` alone would. */
  readonly lag: (member: string, delay: DurationLike) => Effect.Effect<void>
  /**
   * All members reach each other again, none leads its own cluster, and none lags. With a member, this applies only to
   * that one. Members that were cut off catch up.
   */
  readonly heal: (member?: string) => Effect.Effect<void>
  /** @internal Adds the node with these entries as a member, up and with all entries of the others. */
  readonly join: (entries: Keyspace, host: string, now: number) => Membership
}

/**
 * A node's view of its raft group. Each operation is given the current time, in milliseconds since the epoch.
 *
 * @internal
 */
export interface Membership {
  /** The member's raft address. */
  readonly address: string
  /**
   * The fences, which let a node refuse a loaded value after a write of its key. The whole group shares them, because
   * any member may lead next.
   */
  readonly fences: Fences
  /** Advances the group to the time `now`: ends the elections and applies the writes that are due. */
  readonly settle: (now: number) => void
  /**
   * Whether the member accepts writes, as of the last `settle`: it leads and reaches a majority, or leads its own
   * cluster.
   */
  readonly isLeader: () => boolean
  /** The raft address of the leader that this member knows of; empty without one. */
  readonly leader: (now: number) => string
  /** Commits a write through this member, which must be the leader. Returns the result of `Keyspace.apply`. */
  readonly commit: (write: Write, now: number) => boolean
  /** The member is down until it starts again. */
  readonly stop: (now: number) => void
  /** The member is up again: empty, or with its old entries if `keep` is set. It copies what it lacks. */
  readonly start: (keep: boolean, now: number) => void
  /** The member leaves the group for good. */
  readonly leave: (now: number) => void
}

/**
 * A group without members. Give it to the nodes that will form it: `NodeServer.make({ dialect: "raft", raftGroup })`.
 *
 * @example
 * import { Effect } from "effect"
 * import { NodeServer, RaftGroup } from "effect-ghostdb"
 *
 * const program = Effect.gen(function* () {
 *   const raftGroup = yield* RaftGroup.make({ electionTime: "2 seconds", leaseTime: "30 seconds" })
 *   const servers = yield* NodeServer.cluster({ dialect: "raft", nodes: 3, raftGroup })
 *   const [leader = ""] = yield* raftGroup.members
 *   yield* raftGroup.partition([leader]) // the others elect a leader; the old one serves stale reads
 *   yield* Effect.sleep("5 seconds")
 *   yield* raftGroup.heal()
 *   return servers
 * }).pipe(Effect.scoped)
 *
 * @category constructors
 * @since 0.1.0
 */
export const make = (options: RaftGroupOptions = {}): Effect.Effect<RaftGroup> =>
  Effect.sync(() => {
    const group = new Group({
      electionTime: durationMillis("electionTime", options.electionTime ?? "1 second"),
      leaseTime: durationMillis("leaseTime", options.leaseTime ?? Duration.zero),
      replicationDelay: durationMillis("replicationDelay", options.replicationDelay ?? Duration.zero)
    })
    const change = (transition: (state: GroupState.GroupState) => GroupState.GroupState): Effect.Effect<void> =>
      Effect.map(Clock.currentTimeMillis, (now) => group.change(transition, now))
    const requireMember = (address: string): Effect.Effect<string> =>
      Effect.suspend(() =>
        GroupState.find(group.state, address) === undefined
          ? Effect.die(illegal(`${JSON.stringify(address)} is not a member of the raft group`))
          : Effect.succeed(address)
      )

    return {
      members: Effect.sync(() => group.state.members.map(({ address }) => address)),
      leader: Effect.map(Clock.currentTimeMillis, (now) => {
        group.settle(now)
        return Option.fromNullishOr(group.state.leader)
      }),
      stepDown: change(GroupState.stepDown),
      cut: (from, to) =>
        Effect.andThen(
          Effect.zip(requireMember(from), requireMember(to)),
          change((state) => GroupState.cut(state, from, to))
        ),
      partition: (members) =>
        Effect.andThen(
          Effect.forEach(members, requireMember),
          change((state) => GroupState.partition(state, members))
        ),
      bootstrap: (member, duration) =>
        Effect.map(Effect.zip(requireMember(member), Clock.currentTimeMillis), ([address, now]) =>
          group.bootstrap(address, now, durationMillis("duration", duration))
        ),
      lag: (member, delay) =>
        Effect.map(requireMember(member), () => void group.lags.set(member, durationMillis("delay", delay))),
      heal: (member) =>
        Effect.suspend(() => {
          if (member === undefined) group.lags.clear()
          else group.lags.delete(member)
          return change((state) => GroupState.heal(state, member))
        }),
      join: (entries, host, now) => group.join(entries, host, now)
    }
  })

/** Holds the group's state and its members' entries. Nothing else changes them. */
class Group {
  private readonly timing: GroupState.Timing & { readonly replicationDelay: number }
  state = GroupState.empty
  readonly lags = new Map<string, number>()
  private readonly replicas = new Map<string, Replica.Replica>()
  private fences: Fences | undefined

  constructor(timing: GroupState.Timing & { readonly replicationDelay: number }) {
    this.timing = timing
  }

  settle(now: number): void {
    if (now >= GroupState.nextChange(this.state)) this.enter(GroupState.settle(this.state, this.timing, now), now)
    for (const { address, up } of this.state.members) {
      if (up) this.replicas.get(address)?.applyDue(now)
    }
  }

  change(transition: (state: GroupState.GroupState) => GroupState.GroupState, now: number): void {
    this.settle(now)
    this.enter(GroupState.reconsider(transition(this.state), this.timing, now), now)
    this.settle(now)
  }

  join(entries: Keyspace, host: string, now: number): Membership {
    const address = GroupState.freeAddress(this.state, host)
    const replica = Replica.make(entries)
    this.replicas.set(address, replica)
    this.change((state) => GroupState.join(state, address), now)
    this.fences ??= new Fences(now)
    return {
      address,
      fences: this.fences,
      settle: (now) => this.settle(now),
      isLeader: () => GroupState.leads(this.state, address),
      leader: (now) => GroupState.leaderKnownTo(this.state, address, now) ?? "",
      commit: (write, now) =>
        this.state.leader === address ? this.commit(replica, write, now) : replica.entries.apply(write, now),
      stop: (now) => this.stop(address, (state) => GroupState.stop(state, address), now),
      start: (keep, now) => {
        if (GroupState.find(this.state, address)?.up === false) {
          this.change((state) => GroupState.start(state, address, keep), now)
        }
      },
      leave: (now) => {
        this.stop(address, (state) => GroupState.leave(state, address), now)
        this.replicas.delete(address)
        this.lags.delete(address)
      }
    }
  }

  bootstrap(address: string, now: number, duration: number): void {
    this.change((state) => GroupState.bootstrap(state, address, now + duration), now)
    if (GroupState.leads(this.state, address)) this.replicas.get(address)?.clear()
  }

  private stop(
    address: string,
    transition: (state: GroupState.GroupState) => GroupState.GroupState,
    now: number
  ): void {
    this.settle(now)
    // The writes that the member has received are in its log, which it would apply after a restart.
    if (GroupState.find(this.state, address)?.up === true) this.replicas.get(address)?.applyDue(Infinity)
    this.change(transition, now)
  }

  private commit(leader: Replica.Replica, write: Write, now: number): boolean {
    const done = leader.entries.apply(write, now)
    if (write._tag === "Add" && !done) return false
    // Followers may have evicted other keys, so they repeat the leader's result, not its checks: an `Add` that was
    // stored becomes a `Put`, and a `Put` that was too large becomes a delete.
    const replicated: Write =
      write._tag === "Add"
        ? { ...write, _tag: "Put" }
        : write._tag === "Put" && !done
          ? { _tag: "Delete", key: write.key }
          : write
    for (const follower of GroupState.followers(this.state)) {
      this.replicas.get(follower)?.receive(replicated, now, this.dueAt(follower, now))
    }
    this.state = GroupState.commit(this.state)
    this.settle(now)
    return done
  }

  /** Applies a new state: members copy what they lack, and a new leader applies all the writes that it has received. */
  private enter(state: GroupState.GroupState, now: number): void {
    const { leader } = this.state
    const [next, transfers] = GroupState.catchUp(state)
    if (next.leader !== undefined && next.leader !== leader) {
      this.replicas.get(next.leader)?.applyDue(Infinity)
    }
    for (const { from, to } of transfers) {
      const source = this.replicas.get(from)
      if (source !== undefined) this.replicas.get(to)?.copyFrom(source, now, this.dueAt(to, now))
    }
    this.state = next
  }

  private dueAt(address: string, now: number): number {
    return now + this.timing.replicationDelay + (this.lags.get(address) ?? 0)
  }
}
