/**
 * How a node reads requests and writes replies in the protocol of GhostDB 1.0: plain pairs of a key and a string that
 * contains the value's JSON document. With `emulateQuirks`, the node behaves as GhostDB's Go server does, faults
 * included. `document` is the request that `problemOf` has last parsed. It identifies members by numbers, and 0 stands
 * for the root and for a missing member.
 */

import { stringOf } from "../../core/model/JsonCodec.ts"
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
  textType,
  ttlOf,
  unreadable,
  valueAt
} from "./ServerDialect.ts"

const noValue = '""'

const decodeV1 = (body: JsonText, needsValue: boolean, emulateQuirks: boolean): NodeRequest => {
  const unreadableBody = problemOf(body) ?? (document.isObject(0) ? undefined : "the request body is not a JSON object")
  if (unreadableBody !== undefined) return { ...unreadable(unreadableBody), value: noValue }
  const key = textOf(0, names.key) ?? ""
  const value = document.member(0, names.value)
  const hasValue = value !== 0 && document.isString(value) && document.json(value).length > noValue.length
  const ttl = ttlOf(0, "v1")
  const problem =
    key === ""
      ? '"Key" is not a string of at least one character'
      : !needsValue
        ? undefined
        : !hasValue
          ? '"Value" is not a string of at least one character'
          : ttl === undefined
            ? '"TTL" is not a whole number of seconds'
            : undefined
  return {
    key,
    value: hasValue ? valueAt(value, emulateQuirks) : noValue,
    ttl: ttl ?? 0,
    problem,
    ...extensionMembers()
  }
}

export const makeV1 = (emulateQuirks: boolean): ServerDialect => {
  const message = (text: string): NodeReply => ok(`{"Message":${goString(text)}}\n`)
  const before = (key: string): string => `{"Key":${goString(key)},"Value":`
  const after = (ttl: number): string => `,"TTL":${ttl}}\n`
  const pair = ({ key, ttl }: NodeRequest, value: string): string => before(key) + value + after(ttl)
  const notFound: NodeReply = { status: 404, contentType: textType, body: "not found" }
  const error = goErrorDocument("v1")
  return {
    commands: commandsWith({ getSnitchMetrics: "systemMetrics", getWatchdogMetrics: "applicationMetrics" }),
    decode: (body, needsValue) => decodeV1(body, needsValue, emulateQuirks),
    // The Go server refuses only a missing key or value, and then echoes the request instead of saying why.
    validate: (request, needsValue) =>
      !emulateQuirks
        ? request.problem === undefined
          ? undefined
          : { ...message(request.problem), status: 400 }
        : request.key === "" || (needsValue && request.value === noValue)
          ? { status: 400, contentType: textType, body: pair(request, stringOf(request.value)) }
          : undefined,
    // The Go server writes this document before its reply if it could not decode the body.
    errorDocument: (command, body) =>
      command === "get" || command === "put" || command === "add" || command === "delete" ? error(body) : "",
    unknownCommand: () => notFound,
    hit: ({ key, ttl }, value) => new FoundReply(before(key), value, after(ttl)),
    miss: (request) => ok(pair(request, '"CACHE_MISS"')),
    // A miss may have a fence, a token that the client sends back with the value that it then loads. That `put` is
    // refused as `outdated` if the key may have been written in between.
    fenced: ({ key, ttl }, fence) => ok(`${before(key)}"CACHE_MISS","TTL":${ttl},"Fence":"${fence}"}\n`),
    outdated: ok('{"Message":"NOT_STORED","Fence":""}\n'),
    put: ({ key, ttl, value }) => new FoundReply(before(key), value, after(ttl)),
    stored: message("STORED"),
    notStored: message("NOT_STORED"),
    removed: message("REMOVED"),
    notFound: message("NOT_FOUND"),
    flushed: message("FLUSH"),
    notFlushed: message("ERR_FLUSH"),
    pong: { status: 200, contentType: undefined, body: "" },
    // This answers a ping that asks whether a `put` replaces the old entry, as it does on this package's nodes.
    replacing: (...members) => ok(`{${greetingMembers(...members)}}\n`),
    // Version 1.0 has no raft leader, and no command for a node's size.
    notLeader: notFound,
    nodeSize: () => notFound,
    leader: () => notFound,
    metrics: message
  }
}
