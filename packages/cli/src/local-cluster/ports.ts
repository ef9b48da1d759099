/**
 * A local node is identified by its port. With --cassandra, nodes have the same TCP port on
 * different loopback addresses, so the ports of all these addresses are numbered in one sequence:
 * those of 127.0.0.1 by their own numbers, then those of 127.0.0.2, and so on. Users never see the
 * higher numbers: `addressOf` and `nameOf` translate them.
 */
import { createServer } from 'node:net'
import { CassioError, formatAddress, type HostPort, loopbackAdvice } from '@cassiopeia/protocol'

/** The usual address of local nodes. It can be reached only from this machine. */
export const LOCAL_HOST = '127.0.0.1'

const PORT_MAX = 65_535
/** The distance from a port to the same TCP port of the next loopback address. */
export const HOST_STEP = PORT_MAX + 1

export function splitPort(port: number): HostPort {
  return { host: `127.0.0.${1 + Math.floor(port / HOST_STEP)}`, port: port % HOST_STEP }
}

/** The inverse of `addressOf` and `nameOf`. Hosts other than 127.0.0.N count as 127.0.0.1. */
export function portOf(address: string): number {
  const [, host = 1] = /^127\.0\.0\.(\d+):/.exec(address) ?? []
  return (Number(host) - 1) * HOST_STEP + Number(address.slice(address.lastIndexOf(':') + 1))
}

/** Whether the port belongs to another address than 127.0.0.1. */
export function hasOwnHost(port: number): boolean {
  return port >= HOST_STEP
}

/** The shortest name of a node: `9042` or `127.0.0.2:9042`. */
export function nameOf(port: number): string {
  return hasOwnHost(port) ? addressOf(port) : String(port)
}

/** Whether the system has the port's address. By default, macOS has only 127.0.0.1. */
export function hasHostOf(port: number): Promise<boolean> {
  return isFree(port - splitPort(port).port)
}

/** @throws CassioError CASSIO_CONFIG when a port would be outside 1 to 65,535. */
export function portsFrom(basePort: number, count: number): number[] {
  const last = basePort + count - 1
  if (basePort < 1 || last > PORT_MAX) {
    const message = `ports ${basePort} to ${last} are not all between 1 and ${PORT_MAX}`
    throw new CassioError('CASSIO_CONFIG', `${message}; choose another --base-port`)
  }
  return Array.from({ length: count }, (_, i) => basePort + i)
}

/** Returns text such as `port 9000`, `ports 9000 to 9002` or `ports 9000, 9002`. */
export function describePorts(ports: readonly number[]): string {
  if (ports.some(hasOwnHost)) return ports.map(addressOf).join(', ')
  if (ports.length === 1) return `port ${ports[0]}`
  const isConsecutive = ports.length > 2 && ports.every((port, i) => port === ports[0]! + i)
  return `ports ${isConsecutive ? `${ports[0]} to ${ports.at(-1)}` : ports.join(', ')}`
}

/** Returns those of `ports` that another process uses, or that this user may not listen on. */
export async function takenPorts(ports: readonly number[]): Promise<number[]> {
  const free = await Promise.all(ports.map(isFree))
  return ports.filter((_, i) => !free[i])
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', () => resolve(false))
    server.listen({ ...splitPort(port), exclusive: true }, () => {
      server.close(() => resolve(true))
    })
  })
}

const SUGGESTIONS_MAX = 20

/**
 * Checks that all ports are free.
 *
 * @param haveData Whether the nodes already have data, and so cannot move to other ports.
 * @throws CassioError CASSIO_ADDRESS_IN_USE naming the taken ports, and free ones if possible;
 * CASSIO_CONFIG if the system lacks an address.
 */
export async function requireFreePorts(ports: readonly number[], haveData = false): Promise<void> {
  const taken = await takenPorts(ports)
  if (taken.length === 0) return
  for (const port of taken.filter(hasOwnHost)) {
    if (await hasHostOf(port)) continue
    const { host } = splitPort(port)
    const message = `a node of the cluster has the address ${host}, which this system lacks`
    throw new CassioError('CASSIO_CONFIG', message, { advice: loopbackAdvice(host) })
  }
  const where = taken.some(hasOwnHost) ? '' : ` on ${LOCAL_HOST}`
  const are = `${describePorts(taken)}${where} ${taken.length === 1 ? 'is' : 'are'} in use`
  if (haveData) {
    const advice =
      'stop what listens there, perhaps another cluster; the data belongs to these ports'
    throw new CassioError('CASSIO_ADDRESS_IN_USE', are, { advice })
  }
  const free = await freeBasePort(ports)
  throw new CassioError(
    'CASSIO_ADDRESS_IN_USE',
    `${are}; stop what listens there or ` +
      (free === undefined ? 'choose another --base-port' : `use --base-port ${free}`),
  )
}

/** Tries a few higher base ports. Returns the first one at which all needed ports are free. */
async function freeBasePort(ports: readonly number[]): Promise<number | undefined> {
  for (let i = 1; i <= SUGGESTIONS_MAX; i += 1) {
    const base = ports[0]! + 10 * i
    if (base + ports.length - 1 > PORT_MAX) return undefined
    if ((await takenPorts(ports.map((port) => port + 10 * i))).length === 0) return base
  }
  return undefined
}

export function addressOf(port: number): string {
  return formatAddress(splitPort(port))
}
