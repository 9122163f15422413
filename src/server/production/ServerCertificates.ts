/** Checks a server's TLS certificates: whether they can be used, and when they expire. */

import { Buffer } from "node:buffer"
import { createPrivateKey, X509Certificate } from "node:crypto"
import { createSecureContext, type TlsOptions } from "node:tls"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Pem from "../../core/model/Pem.ts"
import { kindOf } from "../../core/model/shown.ts"

/** A server's certificate chain, its private key, and the authority that signs its clients' certificates, in PEM. */
export interface Certificates {
  readonly cert: string | Uint8Array
  readonly key: string | Uint8Array
  readonly ca?: string | Uint8Array | undefined
}

const textOf = (pem: string | Uint8Array): string =>
  Pem.fromUtf16(typeof pem === "string" ? pem : Buffer.from(pem).toString())

const certificatesIn = (pem: string | Uint8Array): ReadonlyArray<X509Certificate> =>
  Pem.blocksOf(textOf(pem), "certificate").map((text) => new X509Certificate(text))

const thrownBy = (run: () => unknown): string | undefined => {
  try {
    run()
    return undefined
  } catch (error) {
    return error instanceof Error ? error.message : String(error)
  }
}

/** Says what is wrong with a PEM certificate or key, in a sentence that begins with `name`; undefined if nothing is. */
export const problemIn = (name: string, pem: string | Uint8Array, kind: Pem.Kind): string | undefined => {
  if (thrownBy(() => textOf(pem)) !== undefined) return `${name} must be a string or bytes in PEM, not ${kindOf(pem)}`
  const text = textOf(pem)
  const problem = Pem.problemOf(text, kind)
  if (problem !== undefined) return `${name} ${problem}`
  const error = thrownBy(() => (kind === "certificate" ? certificatesIn(text) : createPrivateKey(text)))
  return error === undefined ? undefined : `${name} cannot be read as a ${kind}: ${error}`
}

/** With a `ca`, clients need a certificate, too. */
const optionsOf = ({ ca, cert, key }: Certificates): TlsOptions => ({
  cert: textOf(cert),
  key: textOf(key),
  ...(ca === undefined ? {} : { ca: textOf(ca), requestCert: true })
})

/**
 * Says why a server cannot use these certificates; undefined if it can. `prefix` is put before the option's name in the
 * message, as in `--cert` or `tls.cert`.
 */
export const problemOf = (certificates: Certificates, prefix: "--" | "tls."): string | undefined => {
  const { ca, cert, key } = certificates
  const problem =
    problemIn(`${prefix}cert`, cert, "certificate") ??
    problemIn(`${prefix}key`, key, "private key") ??
    (ca === undefined ? undefined : problemIn(`${prefix}ca`, ca, "certificate"))
  if (problem !== undefined) return problem
  // OpenSSL accepts a key of another algorithm than the certificate's, and then fails each handshake.
  return certificatesIn(cert)[0]?.checkPrivateKey(createPrivateKey(textOf(key))) === true
    ? thrownBy(() => createSecureContext(optionsOf(certificates)))
    : `${prefix}key is not the key of ${prefix}cert`
}

/** The certificates as Node.js takes them. Throws if they cannot be used. */
export const tlsOptions = (certificates: Certificates): TlsOptions => {
  const problem = problemOf(certificates, "tls.")
  if (problem !== undefined) throw new Error(problem)
  return optionsOf(certificates)
}

/** How long before a certificate expires the warnings begin, in milliseconds. */
const warningPeriod = 14 * 24 * 60 * 60 * 1000

const expiryOf = ({ validTo }: X509Certificate): number => Date.parse(validTo)

/** When the server's own certificate, the first of its chain, expires, in milliseconds since the epoch. */
export const expiresAt = ({ cert }: Certificates): number | undefined => certificatesIn(cert).map(expiryOf)[0]

const day = (time: number): string => new Date(time).toISOString().slice(0, 10)

/** The certificates whose validity dates are checked, each with the name by which warnings refer to it. */
const checkedCertificates = ({ ca = "", cert }: Certificates): ReadonlyArray<readonly [string, X509Certificate]> => {
  const [own] = certificatesIn(cert)
  // While one certificate authority replaces another, the file has both, so only the one that expires last counts.
  const [last] = [...certificatesIn(ca)].sort((a, b) => expiryOf(b) - expiryOf(a))
  return [
    ...(own === undefined ? [] : [["the certificate of --cert", own] as const]),
    ...(last === undefined ? [] : [["the authority of --ca", last] as const])
  ]
}

const warningOf = (name: string, certificate: X509Certificate, now: number): ReadonlyArray<string> => {
  const [start, end] = [Date.parse(certificate.validFrom), expiryOf(certificate)]
  if (start > now) return [`${name} is not valid before ${day(start)}`]
  if (end <= now) return [`${name} ended on ${day(end)}: clients refuse it`]
  return end - now <= warningPeriod ? [`${name} ends on ${day(end)}`] : []
}

export const expiredWarning = (certificates: Certificates | undefined, now: number): string | undefined =>
  (certificates === undefined ? [] : checkedCertificates(certificates)).flatMap(([name, certificate]) =>
    expiryOf(certificate) <= now ? warningOf(name, certificate, now) : []
  )[0]

/** Warns of each certificate that is not valid, or not for much longer. */
export const warn = Effect.fnUntraced(function* (certificates: Certificates | undefined): Effect.fn.Return<void> {
  if (certificates === undefined) return
  const now = yield* Clock.currentTimeMillis
  const warnings = checkedCertificates(certificates).flatMap(([name, certificate]) => warningOf(name, certificate, now))
  yield* Effect.forEach(warnings, (warning) => Effect.logWarning(warning), { discard: true })
})

export const warnDaily = (current: () => Certificates | undefined): Effect.Effect<void> =>
  Effect.suspend(() => warn(current())).pipe(Effect.repeat(Schedule.spaced("1 day")), Effect.asVoid)
