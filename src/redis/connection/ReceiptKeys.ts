/**
 * The keys that hold the receipts of writes, by which Redis applies a retried write only once. They are no entries, so
 * scans and near caches pass over them.
 */

/** Such a key is the prefix, this text, a hash tag in a Cluster, the sender, and the number of a group of lanes. */
export const receiptsInfix = "\u0001receipts:"

export const holdsReceipts = (key: string): boolean => /\u0001receipts:(\{\d+\})?[\w-]+:\d+$/.test(key)
