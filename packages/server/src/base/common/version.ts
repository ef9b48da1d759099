/** The release of this package, for `status` and WELCOME. A test compares it with package.json. */
export const VERSION = '0.4.0'
