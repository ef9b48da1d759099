/** The release, for `status` and the handshake. A test compares it with package.json. */
export const VERSION = '0.7.0'
