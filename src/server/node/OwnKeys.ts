/** The keys on a node that mean something to the node itself. */

/** Begins the keys of all that a node keeps for others. As a key that was written, it stands for all of them. */
export const keptForOthers = "\u0001absent:"

/**
 * The keys of stamps, which end the entries that were loaded until they were made. `backend/ReservedKeys.ts` makes them.
 */
const stampKey = /^\u0001(?:tag|prefix|\w+-generation):/

export const isStamp = (key: string): boolean => key.charCodeAt(0) === 1 && stampKey.test(key)
