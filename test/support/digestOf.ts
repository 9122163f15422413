import { createHash } from "node:crypto"

/** How logs and errors show a key or a tag. */
export const digestOf = (key: string): string => `sha256:${createHash("sha256").update(key).digest("hex").slice(0, 12)}`
