/** Carries out the actions of a step, and records what they ask for and get. */
import { Cause, Effect, Exit, Fiber, Option } from "effect"
import type { GhostDB } from "effect-ghostdb"
import { untrackedTransaction } from "../../support/untracked.ts"
import * as Audits from "./audits.ts"
import { mayBeRefused, unlessMisplaced } from "./border.ts"
import * as H from "./History.ts"
import { hasTenants, lost } from "./lostNamespaces.ts"
import { odd } from "./oddValues.ts"
import * as Operator from "./operator.ts"
import {
  type Action,
  type Expire,
  type Fork,
  isRemoval,
  listedTag,
  lookingWays,
  maxRequestBytesOf,
  type Read,
  type StorePlan,
  type Transaction,
  tagOfKey,
  tagOfStore,
  type Write
} from "./Program.ts"
import { type Act, inNamespace, keysOf, type Scene } from "./Scene.ts"
import { inSharedResolver } from "./sharedResolver.ts"
import { Failed, type Load, placeholder, query, rowOf, type Store, type Thing } from "./stores.ts"
import { trespass } from "./trespass.ts"
import { untrackedPut } from "./untrackedPuts.ts"

const isTagged = (error: unknown, tag: string) =>
  typeof error === "object" && error !== null && "_tag" in error && error._tag === tag

/** Runs a call, passes its result on unless it has failed, and records a failure that is not the program's own. */
const call = <A>(
  scene: Scene,
  name: string,
  effect: Effect.Effect<A, unknown, GhostDB>,
  onEnd: (exit: Exit.Exit<A, unknown>) => string,
  readOf?: StorePlan
): Act =>
  Effect.suspend(() => {
    const began = scene.moment()
    scene.say(name)
    const ended = (exit: Exit.Exit<A, unknown>) => {
      const result = onEnd(exit)
      if (Exit.isSuccess(exit) || failureOf(exit) !== undefined) return scene.say(`${name} -> ${result}`)
      const error = Cause.squash(exit.cause)
      const isInterrupted = Cause.hasInterruptsOnly(exit.cause)
      const what = `${name} -> ${isInterrupted ? "interrupted" : String(error).slice(0, 300)}`
      scene.say(what)
      const mayBeInterrupted = scene.step.givesUpAfter !== undefined || scene.loading !== undefined
      if (isInterrupted ? mayBeInterrupted : isTagged(error, "LoadTimeout")) return
      scene.history.mishaps.push({
        what,
        by: scene.by,
        began,
        ended: scene.moment(),
        isOutage: isTagged(error, "NoMoreServers"),
        readOf
      })
    }
    return Effect.asVoid(Effect.exit(Effect.onExit(effect, (exit) => Effect.sync(() => ended(exit)))))
  })

const failureOf = (exit: Exit.Exit<unknown, unknown>): Failed | undefined => {
  const error = Exit.isFailure(exit) ? Option.getOrUndefined(Cause.findErrorOption(exit.cause)) : undefined
  return error instanceof Failed ? error : undefined
}

const isPostponed = ({ postponed }: Scene, { options }: H.Entry) =>
  postponed !== undefined && options.transactional !== false

/** The tags that all entries of a store have. */
const fixedTagsOf = ({ options: { clearable, extraTags, tags }, store }: H.Entry) =>
  [tags === "list" ? listedTag : undefined, extraTags, clearable && tagOfStore(store)].filter(
    (tag) => tag !== undefined
  )

/** Records a value, and gives it as a store takes it. */
const produce = (
  scene: Scene,
  action: Read | Write,
  key: number,
  made: Pick<H.Value, "askedAt" | "isWritten" | "kind" | "read">,
  tags: ReadonlyArray<string | undefined>
): readonly [H.Value, Thing] => {
  const { by, history } = scene
  const entry = scene.entryOf(action.store, key, scene.namespace)
  const { options } = entry
  const isKept = action.gives !== "a value not worth keeping"
  const isTooLarge = action.gives === "a value that is too large"
  const ttls = {
    value: isTooLarge || (!isKept && options.ttl?.isFunction) ? 0 : (options.ttl?.millis ?? Infinity),
    failure: options.failure ?? 0,
    absence: options.absenceTtl ?? 0
  }
  const all = [
    ...fixedTagsOf(entry),
    options.tags === "function" ? tagOfKey(key) : undefined,
    // In a transaction, a load gives its `dependsOn` straight to the loads around it, even if its store holds no tags.
    ...(options.expiry || (isPostponed(scene, entry) && scene.loading !== undefined) ? tags : [])
  ]
  const value: H.Value = {
    ...made,
    id: history.values.length,
    entry,
    by,
    version: H.versionOf(scene.by, entry),
    madeAt: scene.moment(),
    ended: Infinity,
    isAbandoned: false,
    isUncommitted: isPostponed(scene, entry),
    ttl: history.program.server.kind === "off" ? 0 : ttls[made.kind],
    tags: all.filter((tag) => tag !== undefined),
    reads: []
  }
  history.values.push(value)
  return [
    value,
    {
      id: value.id,
      key,
      isKept,
      padding: "x".repeat(isTooLarge ? maxRequestBytesOf(history.program.server) : 0),
      empty: {}
    }
  ]
}

/** When each fiber has last waited in a load that it has run itself. */
const loadEnds = new WeakMap<object, number>()

/** Records that a call begins to change these keys or tags. Gives the function to call with its result. */
const begin = (
  scene: Scene,
  name: string,
  targets: ReadonlyArray<H.Target>,
  keepsStale: boolean,
  isInTransaction: boolean,
  facts?: Pick<H.Change, "isInSource" | "isOwed">
) => {
  const after = scene.changes.filter((earlier) => isInTransaction || !scene.postponed?.includes(earlier))
  const changes = targets.map(
    (target): H.Change => ({
      ...target,
      name: `${name} at ${scene.moment().toFixed(1)}`,
      by: scene.by,
      namespace: scene.namespace,
      hasLeft: scene.step.leavesNamespace,
      ...(isInTransaction ? { isOwed: true } : facts),
      keepsStale: keepsStale && !isInTransaction,
      isInTransaction,
      after,
      began: scene.moment(),
      ended: Infinity,
      isDone: false
    })
  )
  scene.history.changes.push(...changes)
  scene.changes.push(...changes)
  if (isInTransaction) scene.postponed?.push(...changes)
  const end = (isDone: boolean, hasAnswered: boolean) => {
    for (const change of changes) {
      change.isDone = isDone
      change.returnedAt = scene.moment()
      // What was sent for a caller who has given up still arrives.
      if (!isInTransaction) change.ended = scene.moment() + (hasAnswered ? 0 : 10)
    }
  }
  return { changes, end }
}

/**
 * L8: marks the running loads of an interrupted read's entry that no caller wants any more. A caller who has left by a
 * timeout still wants the value. Behind a wrapper, one who has come during the load may not have joined it yet.
 */
const noteDeserted = ({ reads, values }: H.History, { by, entry, step }: H.Read): void => {
  const wants = (other: H.Read, { madeAt }: H.Value) =>
    other.entry === entry &&
    other.by === by &&
    (!by.isPerRequest || other.step === step) &&
    (other.way === "load" || other.way === "load many") &&
    !other.isInTransaction &&
    !other.isInterrupted &&
    other.ended >= madeAt &&
    !(by.isWrapped && other.began > madeAt && other.outcome === "running")
  for (const value of values) {
    if (value.entry === entry && value.by === by && value.ended === Infinity)
      value.isDeserted ||= !reads.some((other) => wants(other, value))
  }
}

const read = (scene: Scene, action: Read): Act => {
  const { code, history, moment } = scene
  const store = scene.stores[action.store]!
  const way = store.wayOf(action)
  const keys = keysOf(way, action)
  const entries = keys.map((key) => scene.entryOf(action.store, key, scene.namespace))
  const { options } = entries[0]!
  const name = `${way} ${entries.map(({ name }) => name).join(", ")}`
  const isInTransaction = isPostponed(scene, entries[0]!)
  const began = moment()
  const isMany = way === "getOrElseMany" || way === "rows"
  const isLook = lookingWays.some((one) => one === way)
  const takesTags = options.expiry !== undefined && !isLook && !/^(wholeKey|memoize|resolver)/.test(way)
  const callTags = takesTags && action.extraTag !== undefined ? [action.extraTag] : []
  const reads = (way === "refresh" ? [] : entries).map(
    (entry, at): H.Read => ({
      entry,
      by: scene.by,
      step: scene.step,
      version: H.versionOf(scene.by, entry),
      way: isLook ? "look" : way === "resolver" ? "resolve" : isMany ? "load many" : "load",
      fixedTags: [...fixedTagsOf(entry), ...callTags, ...(options.tags === "function" ? [tagOfKey(keys[at]!)] : [])],
      asked: entries,
      storeName: options.name ?? (way === "wholeKey" ? "" : `s${action.store}`),
      isNested: scene.isNested === true,
      namespace: scene.namespace,
      hasOwnNamespace: action.namespace !== undefined,
      isInTransaction,
      began,
      countsFrom: scene.togetherSince ?? began,
      ended: Infinity,
      got: [],
      outcome: "running"
    })
  )
  history.reads.push(...reads)
  for (const value of scene.loading ?? []) value.reads.push(...reads)
  const refresh = way === "refresh" ? begin(scene, name, [{ entry: entries[0]! }], false, isInTransaction) : undefined

  const load: Load = (missing, mayOmit) =>
    Effect.suspend(() => {
      const kind = action.gives === "failure" ? "failure" : action.gives === "absence" && mayOmit ? "absence" : "value"
      // A load that names a tag which its entry cannot hold is not stored. `test/cache/tags` has that case.
      const dropsTags = isInTransaction ? scene.dropsTags === true : options.expiry === undefined
      const dependsOn = dropsTags ? undefined : action.dependsOn
      const tags = [dependsOn, ...callTags]
      const made = missing.map((key) =>
        produce(scene, action, key, { askedAt: began, kind, read: reads[keys.indexOf(key)] }, tags)
      )
      const values = made.map(([value]) => value)
      const ids = values.map(({ id }) => id)
      for (const value of values) value.declaredTag = dependsOn
      for (const change of refresh?.changes ?? []) change.value = values[0]!
      scene.say(
        `  loads ${values.map(({ entry, id }) => `${entry.name} #${id}`).join(", ")}${kind === "value" ? "" : ` (${kind})`}`
      )
      // The load of a store that ignores transactions must not ask the database.
      const inner = scene.postponed !== undefined && !isInTransaction ? [] : (action.inner ?? [])
      const declared = Effect.sync(() => {
        for (const value of values) value.declaredAt = moment()
      })
      const declare =
        dependsOn === undefined ? Effect.void : Effect.andThen(code.GhostDB.dependsOn([dependsOn]), declared)
      const end = (isWhole: boolean) => {
        for (const change of refresh?.changes ?? []) change.isOwed ||= isWhole && kind === "value"
        for (const value of values) {
          value.ended = moment()
          // A failure is cached for one key only. A loader goes on for a deserted key only for the sake of its other
          // keys. Nothing but a caller who gives up may interrupt a load.
          value.isAbandoned = isWhole
            ? (kind === "failure" && (missing.length > 1 || way === "refresh" || way === "resolver")) ||
              (missing.length > 1 && value.isDeserted === true)
            : scene.step.givesUpAfter !== undefined ||
              scene.loading !== undefined ||
              options.timeout?.hard !== undefined
        }
      }
      const wait = scene.step.isBatched ? query(action.takes ?? 1) : Effect.sleep(action.takes ?? 1)
      return Effect.all([
        declare,
        run({ ...scene, dropsTags, loading: values, isNested: scene.isNested || !isInTransaction }, inner),
        wait,
        Effect.withFiber((fiber) => Effect.sync(() => action.takes !== 0 && loadEnds.set(fiber, moment())))
      ]).pipe(
        Effect.onExit((exit) => Effect.sync(() => end(Exit.isSuccess(exit)))),
        Effect.flatMap(() =>
          kind === "failure"
            ? Effect.fail(new Failed({ ids }))
            : Effect.succeed(kind === "value" ? made.map(([, thing]) => rowOf(thing)) : [])
        )
      )
    })

  const onReport = (report: H.Report) => {
    reads[0]!.report = report
    scene.say(`  is told ${JSON.stringify(report)}`)
  }
  const onEnd = (exit: Exit.Exit<ReadonlyArray<Thing>, unknown>) => {
    const failure = failureOf(exit)
    const ids = Exit.isSuccess(exit) ? exit.value.map(({ id }) => id) : (failure?.ids ?? [])
    if (ids.some(Audits.isOfAudit)) {
      history.breaches.push({ rule: "R18, an audit's value", detail: `${name} at ${began.toFixed(1)} has got one` })
      return "an audit's value"
    }
    const mayBeShared = scene.by.nearCaches.some(({ shareValues }) => shareValues)
    if (Exit.isSuccess(exit) && (!mayBeShared || scene.isNested === true || isInTransaction || way === "refresh"))
      Audits.changeOwn(scene, name, exit.value)
    refresh?.end(Exit.isSuccess(exit) || isInTransaction, Exit.isSuccess(exit))
    for (const { value } of refresh?.changes ?? []) {
      if (value === undefined) continue
      value.ended = moment()
      value.isAbandoned ||= Exit.isFailure(exit)
    }
    for (const [at, read] of reads.entries()) {
      read.ended = moment()
      read.hasExtraColumn =
        Exit.isSuccess(exit) && exit.value.some((thing) => thing.key === keys[at] && "extra" in thing)
      // A caller who is interrupted after its load may not get to storing the value.
      if (Exit.hasInterrupts(exit)) for (const value of history.values) value.isAbandoned ||= value.read === read
      read.isInterrupted = Exit.hasInterrupts(exit)
      if (read.isInterrupted) noteDeserted(history, read)
      const own =
        Exit.isSuccess(exit) && keys.length > 1
          ? exit.value.filter(({ key }) => key === keys[at]).map(({ id }) => id)
          : ids
      read.got = own
        .map((id) => history.values[id]!)
        .filter(({ entry }) => Exit.isSuccess(exit) || entry === read.entry)
      read.outcome =
        read.got.length > 0 ? "got" : Exit.isFailure(exit) ? "unknown" : read.way === "look" ? "miss" : "got"
      if (read.got.length > 0 || read.outcome !== "got") continue
      const absences = history.values.filter(({ entry, kind }) => entry === read.entry && kind === "absence")
      const loaded = absences.filter((value) => value.read === read)
      read.got = loaded.length > 0 && absences.length === 1 ? loaded : absences
      if (absences.length === 0)
        history.mishaps.push({
          what: `${name} has left out a key that no loader did`,
          by: scene.by,
          began,
          ended: moment(),
          isOutage: false
        })
    }
    return `${failure === undefined ? "" : "failure "}${ids.map((id) => `#${id}`).join(", ") || "nothing"}`
  }
  const reading = Audits.around(scene, action, load, (load) => store.read(action, keys, load, onReport))
  // R17: beside tenants, only a caller who says that it means none has hits outside namespaces.
  const leaves = scene.namespace === undefined && options.namespace === undefined && hasTenants(history.program)
  for (const change of leaves ? (refresh?.changes ?? []) : []) Object.assign(change, { hasLeft: true })
  const whole = call(
    scene,
    name,
    leaves ? code.GhostDB.withoutNamespace(reading) : reading,
    onEnd,
    way === "refresh" ? undefined : options
  )
  const { givesUpAfter } = action
  return givesUpAfter === undefined || scene.loading === undefined
    ? whole
    : Effect.asVoid(Effect.timeoutOption(whole, givesUpAfter))
}

const write = (scene: Scene, action: Write): Act => {
  const keys = keysOf(action.do, action)
  const entries = keys.map((key) => scene.entryOf(action.store, key, scene.namespace))
  const keepsStale = action.do === "expire" && action.keepStale === true && entries[0]!.options.expiry === "exact"
  const askedAt = scene.moment()
  const made = /^(put|add)/.test(action.do)
    ? keys.map((key) => produce(scene, action, key, { askedAt, isWritten: true, kind: "value", read: undefined }, []))
    : []
  const name = `${action.do} ${entries.map(({ name }, at) => `${name}${made[at] ? ` #${made[at][0].id}` : ""}`).join(", ")}${keepsStale ? " (keepStale)" : ""}`
  const isInTransaction = isPostponed(scene, entries[0]!)
  const { isNamed, transactional } = entries[0]!.options
  const isOwed = made.length === 0 || (action.do.startsWith("put") && isNamed === true && transactional !== false)
  const { changes, end } = begin(
    scene,
    name,
    entries.map((entry) => ({ entry })),
    keepsStale,
    isInTransaction,
    { isOwed, isInSource: !action.do.startsWith("add") }
  )
  for (const [at, [value]] of made.entries()) {
    changes[at]!.value = value
    changes[at]!.isAdd = action.do.startsWith("add") && !isInTransaction
    // Until a write has answered, it may come after any other.
    value.madeAt = Infinity
  }
  const things = keys.map((key, at) => made[at]?.[1] ?? placeholder(key))
  return call(
    scene,
    name,
    unlessMisplaced(scene, action, scene.stores[action.store]!.write(action, things)),
    (exit) => {
      end(Exit.isSuccess(exit), Exit.isSuccess(exit))
      for (const [at, change] of changes.entries()) {
        const answer = Exit.isSuccess(exit) ? exit.value[at] : undefined
        change.isConfirmed = answer === "STORED" || answer === "REMOVED"
        change.isRefused = action.do.startsWith("add") && answer === "NOT_STORED" && !isInTransaction
        change.isDone &&= !change.isRefused
      }
      for (const [at, [value]] of made.entries()) {
        value.ended = scene.moment() + (Exit.isSuccess(exit) ? 0 : 10)
        value.madeAt = value.ended
        value.isAbandoned = !Exit.isSuccess(exit) || exit.value[at] !== "STORED"
      }
      return Exit.isSuccess(exit) ? exit.value.join(", ") || "done" : ""
    }
  )
}

/** Runs a call that ends all entries with one of the tags; without tags, all entries. */
const sweep = (
  scene: Scene,
  name: string,
  tags: ReadonlyArray<string> | undefined,
  keepsStale: boolean,
  isInTransaction: boolean,
  effect: Effect.Effect<unknown, unknown, GhostDB>
): Act => {
  const full = `${name}${keepsStale ? " (keepStale)" : ""}${scene.namespace ? ` in ${scene.namespace}` : ""}`
  const facts = { isOwed: tags !== undefined, isInSource: true }
  const { end } = begin(scene, full, tags?.map((tag) => ({ tag })) ?? [{}], keepsStale, isInTransaction, facts)
  return call(scene, full, effect, (exit) => {
    end(Exit.isSuccess(exit) && exit.value !== "ERR_FLUSH", Exit.isSuccess(exit))
    return "done"
  })
}

const transaction = (scene: Scene, { actions, rollsBack, takes = 1 }: Transaction): Act => {
  let failedAt: number | undefined
  const onFailure = Effect.sync(() => (failedAt = scene.moment()))
  const around = (body: Act) =>
    Effect.andThen(body, rollsBack ? Effect.fail("rolled back") : Effect.void).pipe(
      Effect.onError(() => onFailure),
      scene.code.Transactions.around,
      Effect.ignore
    )
  if (scene.postponed !== undefined) return around(run(scene, actions))
  const postponed: Array<H.Change> = []
  const commit = Effect.sync(() => {
    if (postponed.length > 0) scene.say(rollsBack ? "rolls back" : "commits")
    const now = scene.moment()
    for (const change of postponed) {
      change.began = now
      change.isInSource = !rollsBack
    }
  })
  const body = Effect.ensuring(Effect.andThen(run({ ...scene, postponed }, actions), Effect.sleep(takes)), commit)
  return call(scene, "transaction", around(body), () => {
    for (const change of postponed) change.ended = scene.moment()
    // `around` cannot tell a rollback from a commit that has got no answer.
    for (const { entry, namespace, tag } of failedAt === undefined ? [] : postponed)
      secondRemoval({ ...scene, namespace }, [entry ? { entry } : { tag: tag! }], failedAt!)
    return "done"
  })
}

/** Nobody retries an operator's command, which tells of its failure. */
const byOperator = (
  scene: Scene,
  name: string,
  tags: ReadonlyArray<string>,
  effect: Effect.Effect<unknown, unknown, GhostDB>
): Act => {
  const full = `ghostdb ${name}${scene.namespace ? ` in ${scene.namespace}` : ""}`
  const targets = tags.map((tag) => ({ tag }))
  const { end } = begin(scene, full, targets, false, false)
  return call(scene, full, effect, (exit) => {
    end(Exit.isSuccess(exit), Exit.isSuccess(exit))
    return "done"
  })
}

/** Whether an action has the form of an `invalidating`, and is sent when the others of its pipeline are. */
const fitsPipeline = (scene: Scene, action: Action): action is Write | Expire => {
  if (!isRemoval(action)) return false
  if (action.do === "expireTags") return true
  if (mayBeRefused(scene, action)) return false
  const { options, owner } = scene.entryOf(action.store, action.key, scene.namespace)
  return (
    (options.namespace !== "required" || owner !== undefined) && (!scene.postponed || options.transactional !== false)
  )
}

/** A write changes its rows when it ends, even if its caller has given up or it reports a failure. */
const pipeline = (
  scene: Scene,
  { isUntracked, readsBack, rollsBack, takes = 1 }: Transaction,
  removals: ReadonlyArray<Write | Expire>
): Act => {
  const postponed = scene.postponed ?? []
  const steps = removals.map((action) => {
    if (action.do === "expireTags") {
      const { tags } = action
      return {
        name: tags.join(", "),
        targets: tags.map((tag) => ({ tag })),
        add: scene.code.GhostDB.invalidatingTags(tags)
      }
    }
    const keys = keysOf(action.do, action)
    const targets = keys.map((key) => ({ entry: scene.entryOf(action.store, key, scene.namespace) }))
    return {
      name: targets.map(({ entry }) => entry.name).join(", "),
      targets,
      add: scene.stores[action.store]!.invalidating(keys)
    }
  })
  const isPlain = scene.postponed === undefined && !isReleased(scene)
  const isInSql =
    isUntracked === true &&
    scene.postponed === undefined &&
    !hasReleased(scene) &&
    steps.every(({ targets }) => targets.every((target) => isRepeatedAfterCommit(scene, target)))
  let committedAt = Infinity
  const record = (isRepeat: boolean) =>
    Effect.sync(() => {
      scene.say(isRepeat ? "commits" : "writes")
      committedAt = scene.moment()
      for (const { name, targets } of steps) {
        const { changes, end } = begin({ ...scene, postponed }, `invalidating ${name}`, targets, false, true)
        for (const change of changes) Object.assign(change, { isInSource: scene.postponed === undefined, isRepeat })
        end(true, true)
      }
    })
  const endAll = () => {
    if (scene.postponed === undefined) for (const change of postponed.splice(0)) change.ended = scene.moment()
  }
  const overtaken = Effect.sync(() =>
    scene.history.breaches.push({ rule: "R22, an interrupted write", detail: "the database may still carry it out" })
  )
  const waited = Effect.onInterrupt(Effect.sleep(isInSql ? 1 : takes), () => overtaken)
  const readBack = Effect.forEach(readsBack && isPlain ? removals : [], (removal) => readInWrite(scene, removal))
  const written = Effect.all([waited, record(false), readBack, rollsBack ? Effect.fail("no answer") : Effect.void])
  const statement = steps.reduce<Effect.Effect<unknown, string, GhostDB>>((write, { add }) => add(write), written)
  const whole = isInSql
    ? untrackedTransaction(Effect.andThen(Effect.sleep(takes), record(true)))(
        Effect.tap(statement, Effect.sync(endAll))
      )
    : statement
  return call(scene, `a write, invalidating ${steps.map(({ name }) => name).join("; ")}`, Effect.ignore(whole), () => {
    endAll()
    if (rollsBack) for (const { targets } of steps) secondRemoval(scene, targets, committedAt)
    return "done"
  })
}

/** R7, V5: an untracked commit repeats each removal, but that of plain JSON needs a fence, which a wrapper withholds. */
const isRepeatedAfterCommit = ({ by }: Scene, { entry }: H.Target): boolean =>
  entry === undefined ||
  (entry.options.transactional !== false && (entry.options.expiry !== undefined || !by.isWrapped))

/** R22: a read inside the write of `invalidating` gets no loaded value of a key that the write changes. */
const readInWrite = (scene: Scene, removal: Write | Expire): Act => {
  if (removal.do === "expireTags") return Effect.void
  const { key, store } = removal
  const keys = keysOf(removal.do, removal)
  if (scene.entryOf(store, key, scene.namespace).options.expiry === undefined) return Effect.void
  const read = scene.stores[store]!.read({ do: "getOrElseMany", store, key }, keys, (missing) =>
    Effect.succeed(missing.map(placeholder))
  )
  return Effect.map(Effect.exit(read), (exit) => {
    for (const { id } of Exit.isSuccess(exit) ? exit.value : []) {
      if (scene.history.values[id]?.read === undefined) continue
      scene.history.breaches.push({ rule: "R22, an old value inside a write", detail: `the read got #${id}` })
    }
  })
}

const isReleased = ({ by, history }: Scene) => history.program.clients[by.client]?.isReleased === true

const hasReleased = ({ history }: Scene) => history.program.clients.some(({ isReleased }) => isReleased)

/** R7: in a transaction, a `put` or an `add` is a defect unless its store says `transactional`. */
const unlessLost = (scene: Scene, action: Write): Act => {
  const { name, options } = scene.entryOf(action.store, action.key, scene.namespace)
  const isLost = /^(put|add)/.test(action.do) && scene.postponed !== undefined && options.transactional === undefined
  if (!isLost || isReleased(scene)) return write(scene, action)
  return Effect.map(Effect.exit(scene.stores[action.store]!.write(action, [placeholder(action.key)])), (exit) => {
    if (Exit.isFailure(exit) && /transactional: false/.test(String(Cause.squash(exit.cause)))) return
    scene.history.breaches.push({ rule: "R7, a lost put", detail: `${action.do} ${name} was no defect` })
  })
}

/** R22, L24: the removal of a failed write is sent again five seconds later, or after one if its client closes. */
const secondRemoval = (scene: Scene, targets: ReadonlyArray<H.Target>, failedAt: number) => {
  const { by, history, namespace } = scene
  const [began, ended] = [failedAt + (by.isPerRequest ? 1000 : 5000) - 1, scene.moment() + 5050]
  const facts = {
    isSecond: true,
    isRepeat: true,
    isOwed: true,
    isDone: false,
    isInTransaction: true,
    keepsStale: false,
    after: []
  }
  for (const target of targets.filter(({ entry }) => entry?.options.transactional !== false))
    history.changes.push({ ...target, ...facts, name: "a second removal", by, namespace, began, ended })
}

/** R17: outside any namespace, a call with a key of a store that demands one is a defect. */
const unlessRefused = (
  scene: Scene,
  action: Read | Write,
  act: () => Act,
  attempt: (store: Store) => Effect.Effect<unknown, unknown, GhostDB>
): Act => {
  const { name, options, owner } = scene.entryOf(action.store, action.key, scene.namespace)
  if (options.namespace !== "required" || owner !== undefined) return act()
  return Effect.map(Effect.exit(attempt(scene.stores[action.store]!)), (exit) => {
    if (Exit.isFailure(exit) && /demands a namespace/.test(String(Cause.squash(exit.cause)))) return
    scene.history.breaches.push({
      rule: "R17, a call without its namespace",
      detail: `${action.do} ${name} was no defect`
    })
  })
}

const act = (scene: Scene, action: Exclude<Action, Fork>): Act => {
  const { GhostDB } = scene.code
  switch (action.do) {
    case "transaction": {
      const removals = action.actions.filter((one) => fitsPipeline(scene, one))
      const isPipeline = action.isPipeline && removals.length === action.actions.length
      return isPipeline ? pipeline(scene, action, removals) : transaction(scene, action)
    }
    case "pause":
      // After the yield, the fiber runs among the scheduler's tasks, where no microtask comes between it and its forks.
      return Effect.andThen(Effect.sleep(action.takes), Effect.yieldNow)
    case "odd":
      return hasReleased(scene) ? Effect.void : odd(scene, action)
    case "untrackedPut":
      return hasReleased(scene) ? Effect.void : untrackedPut(scene, action)
    case "trespass":
      return isReleased(scene) ? Effect.void : trespass(scene, action)
    case "lose namespace":
      return hasReleased(scene) ? Effect.void : lost(scene, action)
    case "flush":
      return sweep(scene, "flush", undefined, false, false, GhostDB.flush)
    case "expireTags": {
      const { keepStale = false, tags } = action
      if (action.byOperator) return byOperator(scene, `expire ${tags.join(", ")}`, tags, Operator.expire(scene, tags))
      return sweep(
        scene,
        `expireTags ${tags.join(", ")}`,
        tags,
        keepStale,
        scene.postponed !== undefined,
        GhostDB.expireTags(tags, { keepStale })
      )
    }
    case "clear":
    case "expireAll": {
      const entry = scene.entryOf(action.store, 0, scene.namespace)
      if (!entry.options.clearable) return Effect.void
      if (action.byOperator)
        return byOperator(scene, `clear s${action.store}`, [tagOfStore(action.store)], Operator.clear(scene, entry))
      const { plain } = scene.stores[action.store]!
      const keepStale = action.do === "expireAll" && action.keepStale === true
      const effect = action.do === "clear" ? plain.clear : plain.expireAll({ keepStale })
      return sweep(
        scene,
        `${action.do} s${action.store}`,
        [tagOfStore(action.store)],
        keepStale,
        isPostponed(scene, entry),
        effect
      )
    }
    case "put":
    case "putMany":
    case "add":
    case "addMany":
    case "delete":
    case "deleteMany":
    case "expire":
      return unlessRefused(
        scene,
        action,
        () => unlessLost(scene, action),
        (store) => store.write(action, [placeholder(action.key)])
      )
    default:
      return inNamespace(scene, action.namespace, (scene) =>
        unlessRefused(
          scene,
          action,
          () =>
            inSharedResolver(
              scene,
              action,
              Effect.suspend(() => read(scene, action))
            ),
          (store) => store.read(action, [action.key], (keys) => Effect.succeed(keys.map(placeholder)))
        )
      )
  }
}

const run = (scene: Scene, actions: ReadonlyArray<Action>): Act =>
  Effect.suspend(() => {
    const [action, ...rest] = actions
    if (action === undefined) return Effect.void
    // R1: in `together`, a read counts as begun when its fiber has last waited for anything but the near cache.
    const hasWaited = action.do === "pause" && action.takes > 0 && scene.togetherSince !== undefined
    const next = () =>
      Effect.withFiber((fiber) => {
        if (scene.togetherSince === undefined) return run(scene, rest)
        const since = hasWaited ? scene.moment() : Math.max(scene.togetherSince, loadEnds.get(fiber) ?? 0)
        return run({ ...scene, togetherSince: since }, rest)
      })
    if (action.do !== "fork") return Effect.flatMap(act(scene, action), next)
    const forked = Effect.forkChild(runFiber({ ...scene, changes: [...scene.changes] }, action))
    return Effect.flatMap(forked, (fiber) => Effect.andThen(run(scene, rest), Fiber.join(fiber)))
  })

/** Runs the actions of a step's caller, or of a fork. Neither is in a `NearCache.together` but its own. */
export const runFiber = (scene: Scene, { actions, isTogether }: Pick<Fork, "actions" | "isTogether">): Act =>
  Effect.suspend(() => {
    const { NearCache } = scene.code
    if (!isTogether || !("together" in NearCache)) return run({ ...scene, togetherSince: undefined }, actions)
    scene.say("together")
    return NearCache.together(run({ ...scene, togetherSince: scene.moment() }, actions))
  })
