/**
 * Redis reports nothing for a key that it lacks, and the tags of a local value usually have no versions there. So code
 * that invalidates a tag by the absence of its version, and not by writing one, must also remove the marker of local
 * values. That key exists while any near cache has such values, and its report ends them all
 * (`near/local/FlushMarker.ts`).
 */
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"

/**
 * The marker that must go if the absence of `key` stands for an invalidation. It has the same prefix as that key. It is
 * undefined unless the key is that of a tag version, and in a Cluster, which has no local values.
 */
export const markerFor = (key: string, { isCluster }: { readonly isCluster: boolean }): string | undefined =>
  isCluster || !ReservedKeys.namesTagVersion(key)
    ? undefined
    : key.slice(0, key.indexOf(ReservedKeys.localMarker.charAt(0))) + ReservedKeys.localMarker
