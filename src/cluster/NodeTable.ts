/** The properties of a state that the table needs. */
interface Named {
  readonly node: string
}

/** The states of a cluster's nodes, by address and in the order of the nodes file. Immutable. */
export class NodeTable<State extends Named> {
  private constructor(
    private readonly positions: ReadonlyMap<string, number>,
    /** In the order of the nodes file. */
    readonly states: ReadonlyArray<State>
  ) {}

  /** A table of these states in their order. No two may have the same address. */
  static make<State extends Named>(states: ReadonlyArray<State>): NodeTable<State> {
    return new NodeTable(new Map(states.map(({ node }, position) => [node, position])), states)
  }

  has(node: string): boolean {
    return this.positions.has(node)
  }

  get(node: string): State | undefined {
    const position = this.positions.get(node)
    return position === undefined ? undefined : this.states[position]
  }

  /** The table with a new state for a node. The same table if the node is not in it. */
  with(state: State): NodeTable<State> {
    const position = this.positions.get(state.node)
    return position === undefined ? this : new NodeTable(this.positions, this.states.with(position, state))
  }

  /** The addresses, in the order of the nodes file. */
  keys(): IterableIterator<string> {
    return this.positions.keys()
  }

  /** The states that differ from those in `before`, in the order of the nodes file. */
  since(before: NodeTable<State>): ReadonlyArray<State> {
    return this.states.filter((state, at) => state !== before.states[at] && state !== before.get(state.node))
  }
}
