/** The option `tls` as the sockets of Node.js take it. */

import { X509Certificate } from "node:crypto"
import * as Tls from "node:tls"
import * as Redacted from "effect/Redacted"
import type { TlsOptions } from "../../core/model/GhostDBConfig.ts"
import * as Pem from "../../core/model/Pem.ts"
import { illegal } from "../../core/model/shown.ts"

/**
 * Normalizes the text of a TLS option to the lines of a PEM file. Throws, without showing the text, unless it is valid
 * PEM of the given `kind`.
 */
const pem = (option: "ca" | "cert" | "key", text: string, kind: Pem.Kind): string => {
  const lines = Pem.normalized(text)
  const problem = Pem.problemOf(lines, kind)
  if (problem === undefined) return lines
  const mayBePath = lines.trim() !== "" && !lines.includes("-----")
  throw illegal(
    `tls.${option} ${problem}${mayBePath ? ', not the path of a file: readFileSync(path, "utf8") reads it' : ""}`
  )
}

/** Checks the text of `tls.ca`, because Node.js would skip an authority that it cannot read. */
const authorities = (text: string): string => {
  const lines = pem("ca", text, "certificate")
  try {
    for (const block of Pem.blocksOf(lines, "certificate")) new X509Certificate(block)
  } catch (error) {
    throw illegal(`tls.ca cannot be read as a certificate: ${error instanceof Error ? error.message : String(error)}`)
  }
  return lines
}

/**
 * Makes a new socket fail if its certificate is for another host than `name`. Only Bun needs that: before 1.3.13, it
 * skips this check for a socket with a TLS context.
 */
export const requireName = (socket: Tls.TLSSocket, name: string): void => {
  if (process.versions.bun === undefined) return
  socket.once("secureConnect", () => {
    const mismatch = Tls.checkServerIdentity(name, socket.getPeerCertificate())
    if (mismatch !== undefined) socket.destroy(mismatch)
  })
}

/**
 * Throws if a certificate or a key cannot be used: without the given authorities, other authorities would be trusted.
 */
export const secureContext = ({ ca, cert, key }: TlsOptions): Tls.SecureContext => {
  const problem = Pem.keyProblem(key)
  if (problem !== undefined) throw illegal(problem)
  const trusted = ca === undefined ? undefined : (typeof ca === "string" ? [ca] : ca).map(authorities)
  if (trusted?.length === 0) throw illegal("tls.ca is an empty list: no node could be trusted")
  return Tls.createSecureContext({
    ...(trusted === undefined ? {} : { ca: trusted }),
    ...(cert === undefined ? {} : { cert: pem("cert", cert, "certificate") }),
    ...(key === undefined ? {} : { key: pem("key", Redacted.value(key), "private key") })
  })
}
