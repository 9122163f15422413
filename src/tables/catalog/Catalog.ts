/**
 * A snapshot of PostgreSQL's system catalog, indexed by the names (**words**) under which a statement finds things.
 *
 * Each name of a user's relation, function or domain has a **tag**, a hash that changes with its definition. A cached
 * result has the tags of all names that its statements use, also through views and functions. So `create or replace
 * view recent` invalidates only the readers of `recent`, and a process can check a result that another has stored.
 *
 * A word is a name as `keyOf` spells it: in lower case, and cut to PostgreSQL's length. A **carrier** is a type whose
 * casts may change a value or whose collation calls different texts equal, or a function or an operator that takes or
 * gives such a type. A statement that uses a carrier may match other rows than the equalities in its plan say.
 */
import * as Sha256 from "../../core/model/Sha256.ts"
import { keyOf } from "../text/Words.ts"
import type { TypeUsage } from "./Overloads.ts"
import type { Answer, Relation, Routine } from "./Relations.ts"
import type { Carrier } from "./Types.ts"

/** The tag of a definition is this, followed by a hash. Shared entries hold it, so it is a stored format. */
const prefix = "definition:"

export const isTag = (tag: string): boolean => tag.startsWith(prefix)

/** No name in PostgreSQL has this character, so a word with this prefix is never a real name. */
const constraintsPrefix = "\0"

/** A pseudo-name for the constraints of the tables of a name. They have their own tag, as few results rely on them. */
export const constraintsOf = (word: string): string => constraintsPrefix + word

export class Catalog {
  /** The parts of the catalog query's answer that need no index. */
  readonly answer: Omit<Answer, "relations" | "routines" | "types" | "origins">
  /** The oids of the tables given to the cache (`listed`) that have row-level security enabled. */
  readonly secured: ReadonlyArray<number>
  readonly carryingOperators: ReadonlyArray<Carrier>
  readonly #carriers: ReadonlyMap<string, ReadonlyArray<Carrier>>
  readonly #looseColumns: ReadonlyMap<number, ReadonlyArray<readonly [relation: number, column: string]>>
  readonly #relations: ReadonlyMap<string, ReadonlyArray<Relation>>
  readonly #routines: ReadonlyMap<string, ReadonlyArray<Routine>>
  readonly #byOid: ReadonlyMap<number, Relation>
  readonly #origins: ReadonlyMap<number, TypeUsage>
  readonly #childOids: ReadonlySet<number>
  /**
   * What each tag includes: the definitions that a statement may use without naming them, and the functions that may
   * hide one of PostgreSQL's.
   */
  readonly #commonHash: string
  readonly #tags = new Map<string, string | undefined>()
  #allTags: ReadonlySet<string> | undefined

  constructor({ origins, relations, routines, types, ...answer }: Answer) {
    this.answer = answer
    this.secured = relations
      .filter(({ listed, policies }) => listed !== null && policies !== null)
      .map(({ oid }) => oid)
    this.carryingOperators = types.carriers?.filter(({ kind }) => kind === "operator") ?? []
    this.#carriers = Map.groupBy(types.carriers ?? [], ({ name }) => keyOf(name))
    this.#looseColumns = Map.groupBy(types.looseColumns ?? [], ([relation]) => relation)
    this.#relations = Map.groupBy(relations, ({ name }) => keyOf(name))
    this.#routines = Map.groupBy(routines, ({ name }) => keyOf(name))
    this.#byOid = new Map(relations.map((relation) => [relation.oid, relation]))
    this.#origins = new Map(origins?.map((origin) => [origin.oid, origin]))
    this.#childOids = new Set(relations.flatMap(({ children }) => children ?? []))
    const overloads = routines.filter(({ isOverload }) => isOverload).map(({ version }) => version)
    this.#commonHash = Sha256.hex([answer.unnamed, ...overloads.sort()].join())
  }

  /** The relations of a name, in all schemas. */
  relationsOf(word: string): ReadonlyArray<Relation> {
    return this.#relations.get(word) ?? []
  }

  routinesOf(word: string): ReadonlyArray<Routine> {
    return this.#routines.get(word) ?? []
  }

  carriersOf(word: string): ReadonlyArray<Carrier> {
    return this.#carriers.get(word) ?? []
  }

  /** What can produce and consume a value of a user's type, by which overloads for that type are ruled out. */
  usageOf(type: number): TypeUsage | undefined {
    return this.#origins.get(type)
  }

  /** The columns of a table that have a collation under which different texts are equal. */
  looseColumnsOf({ oid }: Relation): ReadonlyArray<string> {
    return this.#looseColumns.get(oid)?.map(([, column]) => column) ?? []
  }

  find(schema: string, name: string): Relation | undefined {
    return this.relationsOf(keyOf(name)).find((one) => one.schema === schema && one.name === name)
  }

  withOid(oid: number): Relation | undefined {
    return this.#byOid.get(oid)
  }

  /** Whether a relation is a partition, or inherits from another. */
  isChild({ oid }: Relation): boolean {
    return this.#childOids.has(oid)
  }

  /** A relation, and all that inherit from it. */
  familyOf(relation: Relation): ReadonlyArray<Relation> {
    const children = (relation.children ?? []).flatMap((oid) => this.#byOid.get(oid) ?? [])
    return [relation, ...children.flatMap((child) => this.familyOf(child))]
  }

  /** The tag of a word, unless it names nothing that can change. */
  tagOf(word: string): string | undefined {
    const name = word.replace(constraintsPrefix, "")
    if (!this.#relations.has(name) && !this.#routines.has(name) && !this.#carriers.has(name)) return undefined
    return this.#tags.getOrInsertComputed(word, () => {
      const relations = this.relationsOf(name).flatMap((relation) => this.familyOf(relation))
      const all =
        name === word
          ? [...relations, ...this.routinesOf(name), ...this.carriersOf(name)].map(({ version }) => version)
          : relations.map(({ constraints }) => constraints)
      const versions = all.filter(Boolean)
      if (versions.length === 0) return undefined
      return prefix + Sha256.hex([this.#commonHash, word, ...versions.sort()].join()).slice(0, 16)
    })
  }

  get tags(): ReadonlySet<string> {
    if (this.#allTags !== undefined) return this.#allTags
    const relations = [...this.#relations.keys()]
    const words = [...relations, ...relations.map(constraintsOf), ...this.#routines.keys(), ...this.#carriers.keys()]
    this.#allTags = new Set(words.flatMap((word) => this.tagOf(word) ?? []))
    return this.#allTags
  }
}
