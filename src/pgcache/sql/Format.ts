/**
 * The number of the format that this release installs. A comment in a function's source states it, so that two releases
 * can share a database: a migration replaces the functions of its own or an earlier format, and never a later one.
 * Each format serves the processes of the earlier ones. Raise the number with any change to a released function.
 */

export const current = 2

const prefix = "-- GhostDB format "

/** The first line of a function's source. */
export const comment = `  ${prefix}${current}`

/** The condition that a later release has installed this source. One without the comment has the first format. */
export const isLater = (source: string): string =>
  `coalesce(substring(left(${source}, 40) from '${prefix}([0-9]+)')::int, 1) > ${current}`
