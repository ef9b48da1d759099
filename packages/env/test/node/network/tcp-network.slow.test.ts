import net from 'node:net'
import { networkInterfaces } from 'node:os'
import { type Address, TcpNetwork } from '../../../src'
import type { Lookup } from '../../../src/node/network/listen-everywhere'
import { connectionsPossible } from '../../../src/node/process/open-files'
import { networkConformance, tlsConformance } from '../../conformance/network-conformance'

function harnessOn(host: string) {
  return async () => ({
    server: new TcpNetwork(),
    client: new TcpNetwork(),
    host,
    run: <T>(body: () => Promise<T>) => body(),
  })
}

networkConformance('tcp network', harnessOn('127.0.0.1'))
tlsConformance('tcp network with TLS', harnessOn('127.0.0.1'))

const addresses = Object.values(networkInterfaces()).flat()
if (addresses.some((entry) => entry?.address === '::1')) {
  networkConformance('tcp network over IPv6', harnessOn('::1'))
}

/** A name that has these addresses. */
function nameOf(...hosts: string[]): Lookup {
  const found = hosts.map((address) => ({ address, family: net.isIP(address) }))
  return ((_host: string, _options: object, done: (error: null, found: object[]) => void) =>
    process.nextTick(done, null, found)) as unknown as Lookup
}

/** Resolves with 'open', or with why it did not. */
function outcomeOf(network: TcpNetwork, address: Address): Promise<string> {
  return new Promise((resolve) => {
    const connection = network.dial(address, {
      onOpen: () => {
        resolve('open')
        connection.destroy()
      },
      onData: () => {},
      onClose: (error) => resolve(`${(error as NodeJS.ErrnoException)?.code}: ${error?.message}`),
    })
  })
}

// Linux has all of 127/8; elsewhere there is only one address without IPv6.
const describeOnLinux = process.platform === 'linux' ? describe : describe.skip

describeOnLinux('tcp network: a name with two addresses', () => {
  const both = ['127.0.0.1', '127.0.0.2'] as const
  const network = new TcpNetwork(undefined, nameOf(...both))

  it('listen: on both, on one port', async () => {
    const listener = await network.listen({ host: 'two', port: 0 }, (one) => one.destroy())
    const { port } = listener.address
    for (const host of both) expect(await outcomeOf(network, { host, port })).toBe('open')
    await listener.close()
    for (const host of both) {
      expect(await outcomeOf(network, { host, port })).toMatch(/^ECONNREFUSED/)
    }
  })

  // There was a code, and no message: why a peer was away remained blank.
  it('dial: neither answers: the error names both', async () => {
    const listener = await network.listen({ host: 'two', port: 0 }, (one) => one.destroy())
    await listener.close()
    const { port } = listener.address
    expect(await outcomeOf(network, { host: 'two', port })).toBe(
      `ECONNREFUSED: connect ECONNREFUSED 127.0.0.1:${port}; connect ECONNREFUSED 127.0.0.2:${port}`,
    )
  })

  // Node gives each but the last 250 ms, in which a slow link does not answer.
  it('dial: a slow link: each address gets enough time', async () => {
    const connect = jest.spyOn(net, 'connect')
    const listener = await network.listen({ host: 'two', port: 0 }, (one) => one.destroy())
    expect(await outcomeOf(network, listener.address)).toBe('open')
    await listener.close()
    const options = connect.mock.calls[0]![0] as unknown as net.TcpNetConnectOpts
    expect(options.autoSelectFamilyAttemptTimeout).toBeGreaterThanOrEqual(1_000)
    connect.mockRestore()
  })
})

it.each([
  [256, 128],
  [1_024, 512],
  [4_096, 3_072],
  [1_048_576, 1_047_552],
])(
  'tcp network: of %d files %d are for connections, the rest for tables, logs and threads',
  (files, possible) => {
    expect(connectionsPossible(files)).toBe(possible)
  },
)
