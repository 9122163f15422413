/**
 * Some cached values live only in a process's memory, and end when Redis reports a write of one of their tags. But
 * Redis reports nothing for a key that it lacks, and such tags usually have no version there. So code that invalidates
 * a tag by the absence of its version must also remove the **marker**. That key exists while any process has such
 * values, and the report of its removal ends them all (`near/local/FlushMarker.ts`).
 */
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"

/**
 * The marker to remove when a missing `key` stands for an invalidation. It has the same prefix as `key`. It is
 * undefined unless `key` is that of a tag version, and in a Cluster, where no values live only in memory.
 */
export const markerFor = (key: string, { isCluster }: { readonly isCluster: boolean }): string | undefined =>
  isCluster || !ReservedKeys.namesTagVersion(key)
    ? undefined
    : key.slice(0, key.indexOf(ReservedKeys.localMarker.charAt(0))) + ReservedKeys.localMarker
