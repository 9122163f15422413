/**
 * The keys that hold the receipts (stored outcomes) of writes, by which Redis applies a retried write only once. They
 * are no entries, so scans and near caches pass over them.
 */

/** Such a key is the prefix, this text, a hash tag in a Cluster, and `<sender>:<number>`. */
export const receiptsInfix = "\u0001receipts:"

export const holdsReceipts = (key: string): boolean => /\u0001receipts:(\{\d+\})?[\w-]+:\d+$/.test(key)
