/** The process of one contender. Its arguments are its Redis's port and a {@link Setting}. Reads go one at a time. */
import { setTimeout } from "node:timers/promises"
import { answerWith } from "../service/answering.ts"
import * as OwnTime from "../service/ownTime.ts"
import * as Wire from "../service/wire.ts"
import { authors, byHand, ofPackage, type Posts } from "./readers.ts"

/** A number is the capacity of a near cache. */
export type Setting = "ioredis" | "plain" | number

export type Message =
  /** Reads these lists, which are all stored or all not. The answer is their {@link Cost}. */
  | { readonly type: "lists"; readonly lists: ReadonlyArray<number>; readonly areStored: boolean }
  /** Invalidates the large value, and reads it so often. The answer has the {@link Cost} of each read. */
  | { readonly type: "large"; readonly reads: number }

export interface Cost {
  readonly millis: number
  /** The process's CPU time. */
  readonly micros: number
  readonly sent: Wire.Sent
}

const [port, setting] = process.argv.slice(2)
const clock = OwnTime.install()
const wire = Wire.install()
wire.watch(Number(port), "redis")
const reader =
  setting === "ioredis"
    ? byHand(Number(port))
    : ofPackage(Number(port), setting === "plain" ? undefined : Number(setting))

/** So many posts have about 460 KB as JSON. */
const large = 4600

const postsOf = (first: number, length: number): Posts =>
  Array.from({ length }, (_, at) => ({
    id: first + at,
    title: `Notes from week ${at}`,
    author: `Author ${at % authors}`,
    written: new Date(1.9e12 + at * 1000)
  }))

/** Fails unless the read gives the posts that begin with `first`, and loads them exactly if they are given. */
const read = async (list: number, first: number, toLoad: Posts | undefined) => {
  let loads = 0
  const posts = await reader.read(list, () => {
    loads++
    return toLoad ?? []
  })
  if (posts[0]?.id !== first || loads !== (toLoad === undefined ? 0 : 1)) {
    throw new Error(`list ${list} began with post ${posts[0]?.id} after ${loads} loads`)
  }
}

/** A pause follows, as between two requests. What a read leaves to the background counts as its CPU time. */
const costOf = async (work: () => Promise<void>): Promise<Cost> => {
  wire.take()
  const before = process.cpuUsage()
  const startedAt = performance.now()
  await work()
  const millis = performance.now() - startedAt
  await setTimeout(5)
  const { system, user } = process.cpuUsage(before)
  return { millis, micros: system + user, sent: wire.take() }
}

let edition = 0

const answer = async (message: Message) => {
  if (message.type === "lists") {
    return costOf(async () => {
      for (const list of message.lists) await read(list, list, message.areStored ? undefined : postsOf(list, authors))
    })
  }
  const posts = postsOf(++edition, large)
  await reader.invalidate(0)
  const costs = [await costOf(() => read(0, edition, posts))]
  while (costs.length < message.reads) costs.push(await costOf(() => read(0, edition, undefined)))
  return costs
}

answerWith((message: Message) => {
  clock.start()
  return answer(message).finally(clock.stop)
})
