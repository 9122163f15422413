/** When the certificates of a node end, and what to tell its operator before that. */

import { X509Certificate } from "node:crypto"
import type { Certificates } from "./Listener.js"

/** How long before its end a certificate is worth a warning, in milliseconds: two weeks. */
const leastLeft = 14 * 24 * 60 * 60 * 1000

const certificatesIn = (pem: string | Uint8Array): ReadonlyArray<X509Certificate> =>
  (
    Buffer.from(pem)
      .toString("latin1")
      .match(/-----BEGIN [^-]*CERTIFICATE-----[^-]+-----END [^-]*-----/g) ?? []
  ).map((text) => new X509Certificate(text))

const endOf = ({ validTo }: X509Certificate): number => Date.parse(validTo)

/**
 * When the node's certificate ends, in milliseconds since the epoch: that of the node itself, which is the first of its
 * chain.
 */
export const end = ({ cert }: Certificates): number | undefined => certificatesIn(cert).map(endOf)[0]

const day = (time: number): string => new Date(time).toISOString().slice(0, 10)

const warningOf = (what: string, start: number, end: number, now: number): ReadonlyArray<string> => {
  if (start > now) return [`${what} is not valid before ${day(start)}`]
  if (end <= now) return [`${what} ended on ${day(end)}: clients refuse it`]
  return end - now <= leastLeft ? [`${what} ends on ${day(end)}`] : []
}

/** A sentence for each certificate that is not valid, or not for much longer. */
export const warnings = ({ ca = "", cert }: Certificates, now: number): ReadonlyArray<string> => {
  const [own] = certificatesIn(cert)
  // While authorities change, the file has the old one, too.
  const last = [...certificatesIn(ca)].sort((a, b) => endOf(b) - endOf(a))[0]
  return [
    ...(own === undefined ? [] : warningOf("the certificate of --cert", Date.parse(own.validFrom), endOf(own), now)),
    ...(last === undefined ? [] : warningOf("the authority of --ca", Date.parse(last.validFrom), endOf(last), now))
  ]
}
