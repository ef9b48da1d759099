import { EventEmitter } from 'node:events'
import type { Server } from 'node:net'
import { type Lookup, listenEverywhere, portOf } from '../../../src/node/network/listen-everywhere'

/** Ports that are taken, by host; a host that is not there is not this machine's. */
type Machine = Readonly<Record<string, readonly number[]>>

class FakeServer extends EventEmitter {
  static nextPort = 5_000
  bound: { host: string; port: number } | undefined

  constructor(private readonly machine: Machine) {
    super()
  }

  listen({ host, port }: { host: string; port: number }, done: () => void): void {
    const wanted = port === 0 ? FakeServer.nextPort++ : port
    const taken = this.machine[host]
    const code =
      taken === undefined ? 'EADDRNOTAVAIL' : taken.includes(wanted) ? 'EADDRINUSE' : undefined
    setImmediate(() => {
      if (code !== undefined) this.emit('error', Object.assign(new Error(code), { code }))
      else {
        this.bound = { host, port: wanted }
        done()
      }
    })
  }

  address() {
    return this.bound ?? null
  }

  close(): void {
    this.bound = undefined
  }
}

async function listen(machine: Machine, port: number, host = 'localhost') {
  FakeServer.nextPort = 5_000
  const made: FakeServer[] = []
  const lookup = ((_host: string, _options: object, done: (error: null, found: object[]) => void) =>
    done(null, [{ address: '::1' }, { address: '127.0.0.1' }])) as unknown as Lookup
  const outcome = await listenEverywhere({ host, port }, lookup, () => {
    const server = new FakeServer(machine)
    made.push(server)
    return server as unknown as Server
  }).then(
    (servers) => servers.map((server) => portOf(server)),
    (error: Error) => error.message,
  )
  return {
    outcome,
    bound: made.flatMap(({ bound }) => (bound ? [`${bound.host} ${bound.port}`] : [])),
  }
}

describe('listen everywhere', () => {
  it.each<[string, Machine, number, unknown, string[]]>([
    [
      'both addresses are here',
      { '::1': [], '127.0.0.1': [] },
      9_000,
      [9_000, 9_000],
      ['::1 9000', '127.0.0.1 9000'],
    ],
    ['IPv6 is off', { '127.0.0.1': [] }, 9_000, [9_000], ['127.0.0.1 9000']],
    ['neither is here', {}, 9_000, 'EADDRNOTAVAIL', []],
    [
      'the port is taken on the second: nothing is left listening',
      { '::1': [], '127.0.0.1': [9_000] },
      9_000,
      'EADDRINUSE',
      [],
    ],
    [
      'any port, and the first that is free on one is taken on the other: another for both',
      { '::1': [], '127.0.0.1': [5_000, 5_001] },
      0,
      [5_002, 5_002],
      ['::1 5002', '127.0.0.1 5002'],
    ],
  ])('listen everywhere: %s', async (_what, machine, port, outcome, bound) => {
    expect(await listen(machine, port)).toEqual({ outcome, bound })
  })

  it.each<[string, Machine, string[]]>([
    ['with IPv6: one socket for both families', { '::': [], '0.0.0.0': [] }, [':: 9000']],
    ['without IPv6: all addresses of IPv4', { '0.0.0.0': [] }, ['0.0.0.0 9000']],
    ['the port is taken: IPv4 alone will not do', { '::': [9_000], '0.0.0.0': [] }, []],
  ])('listen everywhere: on ::, %s', async (_what, machine, bound) => {
    expect((await listen(machine, 9_000, '::')).bound).toEqual(bound)
  })
})
