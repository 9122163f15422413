/** Draws the entry that races are about, key 0 of store 0: what it depends on, how it is read, and what ends it. */
import { type Action, listedTag, loadingWays, type Read, type StorePlan, tagOfKey, unstorables } from "../Program.ts"
import { type Draw, flag, maybe, someOf } from "./draws.ts"
import type { Setting } from "./setting.ts"

export interface Subject {
  readonly stores: ReadonlyArray<StorePlan>
  /** A read of the entry, whose load takes about that long. */
  readonly read: (takes: number) => Read
  readonly invalidate: () => ReadonlyArray<Action>
  /** Whether a tag or a `clear` ends it, and no call with its key. */
  readonly endsByTag: boolean
  /** The reads of the inner values that the entry is made of, if it has any. */
  readonly parts: (() => ReadonlyArray<Action>) | undefined
  /** Something that has to do with the entry, and may come before a race. */
  readonly prelude: () => ReadonlyArray<Action>
}

/** One way in which key 0 of a store can be ended: what the store and its loads need for that, and the call. */
interface Handle {
  readonly options?: StorePlan
  readonly ofRead?: Partial<Read>
  readonly end: () => Action
}

export const subjectOf = (random: Draw, { hasManyTags, stores: drawn }: Setting): Subject => {
  const { chance, pick, weighted } = random
  const keepsStale = pick([0, 0, 0.5, 0.8])
  const keepStale = () => flag(random, keepsStale, "keepStale")
  const ways = someOf(random, ["getOrElse", "lookup", ...loadingWays] as const, 0.15)
  const plain = (store: number, takes: number): Read => ({
    do: pick(ways),
    store,
    key: 0,
    takes,
    ...flag(random, 0.3, "withOther")
  })

  const byKey = (store: number): Handle => ({
    end: () => {
      const way = pick([
        "put",
        "put",
        "putMany",
        "delete",
        "delete",
        "deleteMany",
        "expire",
        "expire",
        "refresh"
      ] as const)
      const gives = maybe(random, 0.3, () => ({ gives: pick(unstorables) }))
      return chance(0.04) ? { do: "flush" } : { do: way, store, key: 0, ...keepStale(), ...gives }
    }
  })

  const byTag = (store: number): Handle => {
    const expiring = (tag: string) => (): Action => ({ do: "expireTags", tags: [tag], ...keepStale() })
    const { options, ...rest } = weighted<Handle>([
      [hasManyTags ? 30 : 4, { options: { tags: "list" }, end: expiring(listedTag) }],
      [2, { options: { tags: "function" }, end: expiring(tagOfKey(0)) }],
      [
        3,
        {
          options: { clearable: true },
          end: () => ({ do: pick(["clear", "expireAll"] as const), store, ...keepStale() })
        }
      ],
      [2, { ofRead: { dependsOn: listedTag }, end: expiring(listedTag) }],
      [0.5, { ofRead: { extraTag: "b" }, end: expiring("b") }]
    ])
    return { ...rest, options: { ...options, expiry: "exact" } }
  }

  /** What a load reads of an inner store: a value, two with time between them, or nothing. */
  const partsOf = (store: number, { ofRead }: Handle) => {
    const place = flag(random, 0.25, "isInResolver")
    const part = (takes: number): Read => ({ ...plain(store, takes), ...ofRead, ...place })
    return weighted<(takes: number) => NonNullable<Read["inner"]>>([
      [4, () => [part(1)]],
      [2, (takes) => [part(takes)]],
      [3, (takes) => [part(takes), { ...part(1), key: 1 }]],
      [1, () => [{ ...part(1), do: pick(["getOrElseMany", "rows"] as const), gives: "absence" }]],
      [1, () => [{ ...part(200), givesUpAfter: 20 }]],
      [0.5, () => [{ ...part(1), gives: "failure" }]],
      [0.5, () => [{ ...part(1), do: pick(["get", "request"] as const) }]],
      [0.5, () => [{ do: "transaction", actions: [part(1)] }]]
    ])
  }

  const tie = weighted([
    [3, "its key"],
    [hasManyTags ? 30 : 3, "its tag"],
    [1.5, "a part, and then its key"],
    [3.5, "a part's tag"]
  ] as const)
  const own = tie === "its tag" ? byTag(0) : tie === "a part's tag" ? undefined : byKey(0)
  const deep = pick([1, 1, 1, 2])
  const inner = tie === "a part's tag" ? byTag(deep) : tie === "a part, and then its key" ? byKey(1) : undefined
  const depth = tie === "a part's tag" ? deep : 1
  const parts = inner && partsOf(depth, inner)

  // What is cached need not be a value.
  const result = weighted<Omit<Handle, "end">>([
    [6, {}],
    [1, { options: { expiry: "exact", absenceTtl: 60_000 }, ofRead: { do: "getOrElseMany", gives: "absence" } }],
    [1, { options: { expiry: "exact", failure: 60_000 }, ofRead: { do: "getOrElse", gives: "failure" } }]
  ])

  const stores = drawn.map((store, at): StorePlan => {
    const staleFor = maybe(random, keepsStale, () => ({ staleFor: pick([3000, 3000, 60_000]) }))
    if (tie === "a part's tag" && at < depth) {
      // With tags of its own, the entry might end even if it had inherited none.
      const { clearable, extraTags, tags, ...untagged } = store
      return { ...(chance(0.7) ? untagged : store), ...staleFor, expiry: "exact", inheritTags: true }
    }
    if (at === 0) return { ...store, ...staleFor, ...flag(random, 0.15, "lock"), ...result.options, ...own?.options }
    if (at === depth && inner !== undefined) return { ...store, ...staleFor, ...inner.options }
    // A neighbour has the same tag, and entries that end soon.
    return at === 2 ? { ...store, expiry: "exact", tags: "list", ttl: { millis: 2000 } } : store
  })

  const read = (takes: number): Read => {
    if (parts === undefined) return { ...plain(0, takes), ...own?.ofRead, ...result.ofRead }
    const reads = parts(takes)
    const isSlow = reads.some((one) => one.takes === takes && !("givesUpAfter" in one))
    return { ...plain(0, isSlow ? 1 : takes), inner: depth === 2 ? [{ ...plain(1, 1), inner: reads }] : reads }
  }
  const invalidate = () => [inner, own].flatMap((handle) => handle?.end() ?? [])
  return {
    stores,
    read,
    invalidate,
    endsByTag: tie === "its tag" || tie === "a part's tag",
    parts: parts && (() => parts(1)),
    prelude: () =>
      weighted<ReadonlyArray<Action>>([
        [3, [read(1)]],
        [2, [{ ...read(1), key: 1 }]],
        [1, [{ do: pick(["get", "put"] as const), store: 0, key: 0 }]],
        [parts ? 3 : 0, parts?.(1) ?? []],
        [2, [plain(2, 1)]]
      ])
  }
}
