/** The list of nodes, with the number of points that each has on the ring (`replicas`). Together they make a ring. */

/**
 * The addresses of nodes. If their file has a line such as `# ghostdb: replicas=500`, the array also has that number,
 * so that a client gets both in one step. A copy of the array lacks it.
 *
 * @category models
 * @since 0.4.0
 */
export type NodeList = ReadonlyArray<string> & { readonly replicas?: number | undefined }

export const make = (nodes: Iterable<string>, replicas: number | undefined): NodeList =>
  replicas === undefined ? [...nodes] : Object.assign([...nodes], { replicas })

export const equals = (self: NodeList, that: NodeList): boolean =>
  self.replicas === that.replicas && self.length === that.length && self.every((node, at) => node === that[at])

/** The most points that a node may have on the ring. More would block the process for seconds. */
export const maxReplicas = 65536

/** The number of ring points for each node that is advised for a new cluster. More points gain little balance. */
export const advisedReplicas = 500

export const isReplicas = (value: number): boolean => Number.isInteger(value) && value >= 1 && value <= maxReplicas

/** `option` is the client's option `replicas`. The default is 1, as in GhostDB's other SDKs. */
export const replicasOf = (self: NodeList, option: number | undefined): number => option ?? self.replicas ?? 1

/**
 * Whether the client's `replicas` option gives a different ring than the number in the nodes file. This is never so for
 * a single node, which has all keys in any ring.
 */
export const isOverridden = (self: NodeList, option: number | undefined): boolean =>
  self.length > 1 && self.replicas !== undefined && replicasOf(self, option) !== self.replicas

/** The line of a nodes file that sets `replicas`. It is a comment to a reader that does not know it. */
export const replicasLine = (replicas: number): string => `# ghostdb: replicas=${replicas}`
