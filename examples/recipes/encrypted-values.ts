/**
 * A store keeps whatever its schema encodes, so the schema can encrypt or compress values. `seal` does both, and
 * `open` reverses them.
 *
 * An entry with another secret is a miss, so you can change the secret without a flush. Keys and tags are not
 * encrypted. Do not compress confidential data together with text that an attacker controls, since the length can
 * give it away.
 */
import { createCipheriv, createDecipheriv, randomBytes } from "node:crypto"
import { gunzipSync, gzipSync } from "node:zlib"
import { ManagedRuntime, Option, Schema, SchemaGetter } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"

const User = Schema.Struct({ id: Schema.String, name: Schema.String })
const secret = randomBytes(32) // yours comes from the configuration

const seal = (json: string): Uint8Array => {
  const iv = randomBytes(12)
  const cipher = createCipheriv("aes-256-gcm", secret, iv)
  const parts = [cipher.update(gzipSync(json)), cipher.final()]
  return Buffer.concat([iv, ...parts, cipher.getAuthTag()])
}

const open = (box: Uint8Array): string => {
  const cipher = createDecipheriv("aes-256-gcm", secret, box.subarray(0, 12))
  cipher.setAuthTag(box.subarray(-16))
  const parts = [cipher.update(box.subarray(12, -16)), cipher.final()]
  return gunzipSync(Buffer.concat(parts)).toString()
}

const Sealed = Schema.Uint8ArrayFromBase64.pipe(
  Schema.decodeTo(Schema.fromJsonString(User), {
    decode: SchemaGetter.transform(open),
    encode: SchemaGetter.transform(seal)
  })
)

const run = ManagedRuntime.make(GhostDBTest).runPromise
const sealed = GhostDB.store("sealed", Sealed, { ttl: "1 minute" })

await run(sealed.put("7", { id: "7", name: "Bea" }))
console.log(Option.getOrNull(await run(sealed.get("7")))) // { id: '7', name: 'Bea' }
