/**
 * The identity function, for a closure that is made for each call and stored as a member. V8 takes `{ f: () => … }` for
 * a method, and allocates it in the old generation, where it keeps all that it closes over, such as a whole request,
 * until a full collection. As the argument in `{ f: shortLived(() => …) }`, it is allocated young.
 */
export const shortLived = <F extends (...parts: never) => unknown>(f: F): F => f
