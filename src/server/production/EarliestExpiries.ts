/**
 * Finds expired entries without a search through all of them. For each group of entries it keeps a time before which
 * none of them expires. The times are the leaves of a tree in which each node holds the earlier of its two children.
 */
export class EarliestExpiries {
  private readonly groups: number
  /** The root is at 1, and the children of `n` are at `2n` and `2n + 1`. */
  private readonly tree: Float64Array

  constructor(groups: number) {
    this.groups = groups
    this.tree = new Float64Array(2 * groups).fill(Infinity)
  }

  /** A lower bound of all expiry times. The entry that was to expire at this time may be gone already. */
  get time(): number {
    return this.at(1)
  }

  /** The group to which {@link time} belongs. */
  get group(): number {
    let node = 1
    while (node < this.groups) node = this.at(2 * node) === this.at(node) ? 2 * node : 2 * node + 1
    return node - this.groups
  }

  add(group: number, expiry: number): void {
    for (let node = this.groups + group; node > 0 && expiry < this.at(node); node >>= 1) this.tree[node] = expiry
  }

  /** Sets a group's time to the earliest expiry that a scan of all its entries has found. */
  set(group: number, expiry: number): void {
    this.tree[this.groups + group] = expiry
    for (let node = (this.groups + group) >> 1; node > 0; node >>= 1) {
      this.tree[node] = Math.min(this.at(2 * node), this.at(2 * node + 1))
    }
  }

  clear(): void {
    this.tree.fill(Infinity)
  }

  private at(node: number): number {
    return this.tree[node] ?? Infinity
  }
}
