/** What programs expect of a Cassandra with default settings. The option `cassandra` gives it. */

export const CASSANDRA_PORT = 9042
export const CASSANDRA_DATACENTER = 'datacenter1'

/** Says how to get a loopback address that the system lacks. Linux and Windows have them all. */
export function loopbackAdvice(host: string): string {
  return `on macOS, add it with: sudo ifconfig lo0 alias ${host}`
}

/** The warning for local nodes that share 127.0.0.1 because the system lacks `host`. */
export function sharedHostWarning(host: string): string {
  return (
    `this system lacks the address ${host}, so nodes share 127.0.0.1 on several ports, and the ` +
    `drivers for Node and Go use only one of them; ${loopbackAdvice(host)}`
  )
}
