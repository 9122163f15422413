/** The limit on the size of a nodes file. A wrong path may lead to a log or a dump, whose lines would fill the heap. */

/** Enough for 100,000 addresses of 40 characters. */
export const maxFileBytes = 4 * 1024 * 1024

export const tooLarge = "it is over 4 MiB, which is too large for a nodes file"

export class TooLarge extends Error {}
