/** Keeps the products that are read most in this process. They are never old, since the nodes confirm them first. */
import { NearCache } from "effect-ghostdb"

export const Near = NearCache.layer({ capacity: 100_000, maxBytes: 16_000_000, consistent: true, shareValues: true })
