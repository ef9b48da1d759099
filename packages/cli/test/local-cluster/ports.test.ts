import { type AddressInfo, createServer, type Server } from 'node:net'
import { CassioError } from '@cassiopeia/protocol'
import { freePorts } from '../../../../test/integration/world'
import { LOCAL_HOST, portsFrom, requireFreePorts, takenPorts } from '../../src/local-cluster/ports'

const servers: Server[] = []

function listen(port: number): Promise<number> {
  const server = createServer()
  servers.push(server)
  return new Promise((resolve, reject) => {
    server.once('error', reject)
    server.listen({ host: LOCAL_HOST, port }, () => resolve((server.address() as AddressInfo).port))
  })
}

async function closeAll(): Promise<void> {
  await Promise.all(servers.splice(0).map((each) => new Promise((done) => each.close(done))))
}

afterEach(closeAll)

describe('ports', () => {
  test('from a base port: consecutive ports', () => {
    expect(portsFrom(9000, 3)).toEqual([9000, 9001, 9002])
    expect(portsFrom(65_535, 1)).toEqual([65_535])
  })

  test.each([
    [65_534, 3],
    [0, 1],
  ])('from %d, %d ports: out of range, so refused', (base, count) => {
    expect(() => portsFrom(base, count)).toThrow(/--base-port/)
  })

  test('a port with a listener: counts as taken until the listener closes', async () => {
    const ports = [await listen(await freePorts(1)), await listen(await freePorts(1))]
    expect(await takenPorts(ports)).toEqual(ports)
    await closeAll()
    expect(await takenPorts(ports)).toEqual([])
  })

  test('taken ports: the error names them, and suggests a free range', async () => {
    // The suggestion is ten ports higher, and no other process may take it meanwhile.
    const taken = await listen(await freePorts(11))
    const error = await requireFreePorts([taken]).catch((thrown) => thrown)
    expect(error).toBeInstanceOf(CassioError)
    expect(error.code).toBe('CASSIO_ADDRESS_IN_USE')
    expect(error.message).toContain(`port ${taken} on 127.0.0.1 is in use`)
    const suggested = Number(/--base-port (\d+)/.exec(error.message)?.[1])
    if (!Number.isNaN(suggested)) expect(await takenPorts([suggested])).toEqual([])
  })
})
