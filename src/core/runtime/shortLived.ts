/**
 * Gives a function back. V8 takes a function that is written as the value of a member for a method, and allocates it in
 * the old generation. It then keeps all that it closes over until a full collection, such as a whole request. As an
 * argument, a function that is made for each call is young.
 */
export const shortLived = <F extends (...parts: never) => unknown>(f: F): F => f
