/** An immutable table of the nodes' states, which is cheap to update and to compare. */

interface Named {
  readonly node: string
}

/**
 * The number of states in a page. A change copies one page and comparisons skip the others, which matters when
 * thousands of nodes each give their first answer.
 */
const pageSize = 128

/** The states of a cluster's nodes, by address and in the order of the nodes file. */
export class NodeTable<State extends Named> {
  private readonly positions: ReadonlyMap<string, number>
  private readonly pages: ReadonlyArray<ReadonlyArray<State>>
  #states: ReadonlyArray<State> | undefined

  private constructor(positions: ReadonlyMap<string, number>, pages: ReadonlyArray<ReadonlyArray<State>>) {
    this.positions = positions
    this.pages = pages
  }

  /** No two states may have the same address. */
  static make<State extends Named>(states: ReadonlyArray<State>): NodeTable<State> {
    const pages: Array<ReadonlyArray<State>> = []
    for (let at = 0; at < states.length; at += pageSize) pages.push(states.slice(at, at + pageSize))
    return new NodeTable(new Map(states.map(({ node }, position) => [node, position])), pages)
  }

  /** In the order of the nodes file. */
  get states(): ReadonlyArray<State> {
    this.#states ??= this.pages.flat()
    return this.#states
  }

  has(node: string): boolean {
    return this.positions.has(node)
  }

  get(node: string): State | undefined {
    const position = this.positions.get(node)
    return position === undefined ? undefined : this.at(position)
  }

  /** The node at a position of the ring. */
  at(position: number): State | undefined {
    return this.pages[(position / pageSize) | 0]?.[position % pageSize]
  }

  /** Gives the same table if the node is not in it. */
  with(state: State): NodeTable<State> {
    const position = this.positions.get(state.node)
    if (position === undefined) return this
    const changedPage = (position / pageSize) | 0
    const pages = this.pages.map((page, at) => (at === changedPage ? page.with(position % pageSize, state) : page))
    return new NodeTable(this.positions, pages)
  }

  keys(): IterableIterator<string> {
    return this.positions.keys()
  }

  /** The states that differ from those in `before`, in the order of the nodes file. */
  changedSince(before: NodeTable<State>): ReadonlyArray<State> {
    return this.pages
      .filter((page, at) => page !== before.pages[at])
      .flatMap((page) => page.filter((state) => state !== before.get(state.node)))
  }

  removedSince(before: NodeTable<State>): ReadonlyArray<string> {
    return this.positions === before.positions ? [] : [...before.keys()].filter((node) => !this.has(node))
  }
}
