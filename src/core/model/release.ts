/** The release that this source belongs to. A test fails if it is behind the version in `package.json`. */
export const release = "0.14.0"
