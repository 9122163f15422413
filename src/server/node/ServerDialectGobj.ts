/**
 * How a node reads requests and writes replies in the protocols (dialects) of GhostDB since 2.0, where both carry an
 * object such as `"Gobj":{"Key":"a","Value":1,"TTL":-1}`. With `emulateQuirks`, the node imitates the original servers,
 * which are written in Go: it re-encodes values as they do, and carries out invalid requests instead of refusing them.
 *
 * The member `Fence` is this package's own. It is a token that a client gets with a miss and sends back with the value
 * that it has loaded, so that the node can refuse the value if the key was written in between. In a request, an empty
 * one says that the client supports fences.
 */

import type { JsonText } from "../../core/model/Wire.ts"
import { goErrorDocument } from "./GoErrors.ts"
import { goString } from "./GoJson.ts"
import {
  commandsWith,
  document,
  extensionMembers,
  FoundReply,
  greetingMembers,
  type NodeReply,
  type NodeRequest,
  names,
  ok,
  problemOf,
  type ServerDialect,
  textOf,
  ttlOf,
  unreadable,
  valueAt
} from "./ServerDialect.ts"

/** Matches the usual request without a value, so that it needs no parsing. Its key has nothing that JSON escapes. */
const keyOnly = /^\{"Gobj":\{"Key":"([^"\\\u0000-\u001f]*)"\}(,"Fence":"")?\}$/

/**
 * `problemOf` parses a body into the shared `document`, or says why it cannot. Members of `document` are numbers, where
 * 0 stands for the root and for a missing member. `extensionMembers` reads those that only this package's clients send,
 * such as `Fence`.
 */
const decodeGobj = (dialect: "v2" | "raft", emulateQuirks: boolean) => {
  const ttlProblem =
    dialect === "v2" ? '"TTL" is not a whole number of seconds' : '"TTL" is not a string of a whole number of seconds'
  return (body: JsonText, needsValue: boolean): NodeRequest => {
    const [, bareKey, fence] = (needsValue || typeof body !== "string" ? undefined : keyOnly.exec(body)) ?? []
    if (bareKey !== undefined) {
      return { key: bareKey, value: "null", ttl: 0, problem: undefined, fence: fence === undefined ? undefined : "" }
    }
    const problem = problemOf(body)
    if (problem !== undefined) return unreadable(problem)
    const gobj = document.member(0, names.gobj)
    if (gobj === 0 || !document.isObject(gobj)) return unreadable('the request body has no "Gobj" object')
    const key = textOf(gobj, names.key)
    const keyProblem = key === undefined ? '"Key" is not a string' : undefined
    const request = { key: key ?? "", value: "null", ttl: 0, problem: keyProblem, ...extensionMembers() }
    if (!needsValue) return request
    const value = document.member(gobj, names.value)
    const ttl = ttlOf(gobj, dialect)
    return {
      ...request,
      value: value === 0 ? "null" : valueAt(value, emulateQuirks),
      ttl: ttl ?? 0,
      problem: keyProblem ?? (value === 0 ? '"Value" is missing' : ttl === undefined ? ttlProblem : undefined)
    }
  }
}

/** The `v2` or `raft` dialect. They differ in the type of a TTL and in one command: `getAppMetrics` or `getLeader`. */
export const makeGobj = (dialect: "v2" | "raft", emulateQuirks: boolean): ServerDialect => {
  const ttl = dialect === "raft" ? '"-1"' : "-1"
  const head = '{"Gobj":{"Key":"","Value":'
  const tail = `,"TTL":${ttl}},"Status":1,"Message":"OK","Error":""}\n`
  const value = (json: string): NodeReply => ok(head + json + tail)
  const message = (status: number, text: string, error = ""): NodeReply =>
    ok(`${head}null,"TTL":${ttl}},"Status":${status},"Message":${goString(text)},"Error":"${error}"}\n`)
  const withMember = (reply: NodeReply, member: string): NodeReply => ({
    ...reply,
    body: reply.body.replace(/}\n$/, `,${member}}\n`)
  })
  const miss = message(0, "CACHE_MISS")
  const beforeFence = miss.body.slice(0, -2)
  const notStored = message(0, "NOT_STORED")
  const stored = message(1, "STORED")
  const pong = message(1, "Pong!")
  const error = goErrorDocument(dialect)
  return {
    commands: commandsWith({
      nodeSize: "nodeSize",
      getSysMetrics: "systemMetrics",
      ...(dialect === "v2" ? { getAppMetrics: "applicationMetrics" } : { getLeader: "getLeader" })
    }),
    decode: decodeGobj(dialect, emulateQuirks),
    validate: ({ problem }) =>
      emulateQuirks || problem === undefined ? undefined : message(0, problem, "INVALID_REQUEST_ERR"),
    // A Go server puts this before its reply if it could not decode the body.
    errorDocument: (_, body) => error(body),
    unknownCommand: (name) => message(0, `Command '${name}' is not a recognized command`, "INVALID_COMMAND_ERR"),
    hit: (_, json) => new FoundReply(head, json, tail),
    miss: () => miss,
    fenced: (_, fence) => ok(`${beforeFence},"Fence":"${fence}"}\n`),
    outdated: withMember(notStored, '"Fence":""'),
    put: () => stored,
    stored,
    notStored,
    removed: message(1, "REMOVED"),
    notFound: message(0, "NOT_FOUND"),
    flushed: message(1, "FLUSH"),
    notFlushed: message(0, "ERR_FLUSH"),
    pong,
    // The answer to a client's ping that asks whether a `put` replaces an existing entry, as it does on this node.
    replacing: (...members) => withMember(pong, greetingMembers(...members)),
    notLeader: message(500, "Error commiting to raft cluster"),
    nodeSize: (size) => value(String(size)),
    leader: (address) => message(200, address),
    metrics: value
  }
}
