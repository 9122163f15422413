/** The option `tls` as the sockets of Node.js take it. */

import { X509Certificate } from "node:crypto"
import * as Tls from "node:tls"
import * as Redacted from "effect/Redacted"
import type { TlsOptions } from "../model/GhostDBConfig.js"
import { illegal } from "../model/shown.js"

type Kind = "CERTIFICATE" | "PRIVATE KEY"

/** A PEM text in one line, as environment variables hold it: its line feeds are spelt `\n`, or have become blanks. */
const inLines = (text: string): string => {
  const spelt = text.replaceAll("\\r", "").replaceAll("\\n", "\n")
  return spelt.trim().includes("\n")
    ? spelt
    : spelt.replace(/(-----BEGIN [A-Z0-9 ]+-----)([^-]*)(-----END)/g, (_, begin, body, end) =>
        [begin, ...body.trim().split(" "), end].join("\n")
      )
}

/** The text with the lines of a PEM file. Throws, without showing the text, if it holds nothing of that kind. */
const pem = (option: "ca" | "cert" | "key", text: string, kind: Kind): string => {
  const lines = inLines(text)
  if (/-----BEGIN [A-Z0-9 ]*-----/.test(lines) && lines.includes(`${kind}-----`)) return lines
  const what = kind === "CERTIFICATE" ? "certificate" : "private key"
  if (text.trim() === "") throw illegal(`tls.${option} is empty: it must be the PEM text of a ${what}`)
  throw illegal(
    text.includes("-----BEGIN ")
      ? `tls.${option} holds no ${what}, but something else in PEM`
      : `tls.${option} must be the PEM text of a ${what}, not the path of a file: readFileSync(path, "utf8") reads it`
  )
}

/** Node.js skips an authority that it cannot read. */
const authority = (text: string): string => {
  const lines = pem("ca", text, "CERTIFICATE")
  try {
    new X509Certificate(lines)
  } catch (error) {
    throw illegal(`tls.ca cannot be read as a certificate: ${error instanceof Error ? error.message : String(error)}`)
  }
  return lines
}

/** Throws if a certificate or a key cannot be used: without the authorities that are given, others would be trusted. */
export const secureContext = ({ ca, cert, key }: TlsOptions): Tls.SecureContext => {
  const authorities = ca === undefined ? undefined : (typeof ca === "string" ? [ca] : ca).map(authority)
  if (authorities?.length === 0) throw illegal("tls.ca is an empty list: no node could be trusted")
  return Tls.createSecureContext({
    ...(authorities === undefined ? {} : { ca: authorities }),
    ...(cert === undefined ? {} : { cert: pem("cert", cert, "CERTIFICATE") }),
    ...(key === undefined ? {} : { key: pem("key", Redacted.value(key), "PRIVATE KEY") })
  })
}
