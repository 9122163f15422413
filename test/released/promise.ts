/** What a release promises, as constraints that the compiler checks. */

type Callable = (...args: never) => unknown

/** The package still gives what it gave. */
export type Gives<Released, Current extends Released> = [Released, Current]

/** The package still takes what it took. */
export type Takes<Current, Released extends Current> = [Released, Current]

/** The arguments of a function's last two overloads. `Parameters` sees only the last one. */
type Overloads<F> = F extends { (...args: infer A): unknown; (...args: infer B): unknown } ? A | B : never

type Counts<F extends Callable> = (Parameters<F> | Overloads<F>)["length"]

/** A function still takes each number of arguments that it took, and gives what it gave. */
export type Calls<Released extends Callable, Current extends Released, Count extends Counts<Current>> = [
  Released,
  Current,
  Count
]
