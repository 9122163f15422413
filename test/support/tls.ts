import { readFileSync } from "node:fs"

/** A file of the tests' authority, which signed `server` and `client`. `ended.crt` has the server's key, and is of 2020. */
export const pem = (name: "ca.crt" | "ended.crt" | "server.crt" | "server.key" | "client.crt" | "client.key"): string =>
  readFileSync(new URL(`../fixtures/tls/${name}`, import.meta.url), "utf8")

/** What a server needs to identify itself as `localhost` and 127.0.0.1. */
export const serverTls = { cert: pem("server.crt"), key: pem("server.key") }

/** What a client needs to trust it. */
export const overTls = { protocol: "https", tls: { ca: pem("ca.crt") } } as const

/** A text as Windows saves it in UTF-16, with a byte-order mark and CRLF. */
export const inUtf16 = (text: string): Buffer => Buffer.from(`\ufeff${text.replaceAll("\n", "\r\n")}`, "utf16le")
