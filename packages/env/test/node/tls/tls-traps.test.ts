import { once } from 'node:events'
import net from 'node:net'
import tls from 'node:tls'
import { testOnUnix } from '../../../../../test/needs'
import {
  type Address,
  type Connection,
  type ConnectionHandlers,
  createAuthority,
  createClientCertificate,
  createNodeCertificate,
  TcpNetwork,
  type TlsMaterial,
} from '../../../src'

/** What Node's TLS does wrongly or unexpectedly by default, on real sockets. */

const HOST = '127.0.0.1'
const terms = { days: 1 }
const authority = createAuthority(terms)
const stranger = createAuthority(terms)
const own = createNodeCertificate(authority, [HOST, 'db.example'], terms)
const network = new TcpNetwork()
const ends: (() => unknown)[] = []

afterEach(async () => {
  for (const end of ends.splice(0)) await end()
})

/** One end of an encrypted connection, with its events as promises. */
class End implements ConnectionHandlers {
  connection!: Connection
  readonly chunks: Buffer[] = []
  onOpen!: () => void
  onClose!: (error?: Error) => void
  readonly opened = new Promise<void>((resolve) => {
    this.onOpen = resolve
  })
  readonly closed = new Promise<Error | undefined>((resolve) => {
    this.onClose = resolve
  })
  private wake = () => {}

  onData(chunk: Buffer): void {
    this.chunks.push(Buffer.from(chunk))
    this.wake()
  }

  async received(bytes: number): Promise<Buffer> {
    while (this.chunks.reduce((sum, { length }) => sum + length, 0) < bytes) {
      await new Promise<void>((resolve) => {
        this.wake = resolve
      })
    }
    return Buffer.concat(this.chunks)
  }
}

/** @returns `next`, which resolves with the next connection that begins TLS. */
async function serve(material: TlsMaterial = { ...own, ca: authority.cert }) {
  const context = network.tls.context(material)
  let arrive = (_: End) => {}
  const listener = await network.listen({ host: HOST, port: 0 }, (plain) => {
    const end = new End()
    plain.setHandlers({
      onData: (chunk) => {
        end.connection = plain.acceptTls!(chunk, context, end)
        ends.push(() => end.connection.destroy())
        arrive(end)
      },
      onClose: () => {},
    })
  })
  ends.push(() => listener.close())
  const next = () =>
    new Promise<End>((resolve) => {
      arrive = resolve
    })
  return { address: listener.address, next }
}

function dial(address: Address, material: TlsMaterial, name?: string): End {
  const end = new End()
  end.connection = network.dial(address, end, { context: network.tls.context(material), name })
  ends.push(() => end.connection.destroy())
  return end
}

async function pair(client: TlsMaterial = {}, server?: TlsMaterial): Promise<[End, End]> {
  const { address, next } = await serve(server)
  const near = dial(address, client)
  const far = await next()
  await Promise.all([near.opened, far.opened])
  return [near, far]
}

/** A client that is not ours. */
function foreign(address: Address, options: tls.ConnectionOptions = {}): tls.TLSSocket {
  const socket = tls.connect({ ...address, ca: authority.cert, ...options })
  socket.on('error', () => {})
  ends.push(() => socket.destroy())
  return socket.resume()
}

async function listening(server: net.Server): Promise<Address> {
  await once(server.listen(0, HOST), 'listening')
  ends.push(() => server.close())
  return { host: HOST, port: (server.address() as net.AddressInfo).port }
}

describe('tls: client certificates', () => {
  const ryan = createClientCertificate(authority, 'ryan, "the" ünïque', terms)

  test('tls: a certificate of the CA: trusted, with its name as written', async () => {
    const [, far] = await pair(ryan)
    expect(far.connection.channel!.certificate).toMatchObject({
      isTrusted: true,
      commonName: 'ryan, "the" ünïque',
      fingerprint: expect.stringMatching(/^[\da-f]{64}$/),
    })
  })

  test.each([
    ['of another CA', createClientCertificate(stranger, 'ryan', terms), 'trusted CA'],
    [
      'that has expired',
      createClientCertificate(authority, 'ryan', { days: 1, nowMs: 1e12 }),
      'expired',
    ],
    [
      'of the future',
      createClientCertificate(authority, 'ryan', { days: 1, nowMs: 4e12 }),
      'not valid yet',
    ],
  ])('tls: a certificate %s: not trusted', async (_, client, problem) => {
    const [, far] = await pair(client)
    expect(far.connection.channel!.certificate).toMatchObject({
      isTrusted: false,
      problem: expect.stringContaining(problem),
    })
  })

  test('tls: a server without CAs: asks for no certificate', async () => {
    const [, far] = await pair(ryan, own)
    expect(far.connection.channel!.certificate).toBeUndefined()
  })

  test("tls: a user's name that looks like a host: not a name of the certificate", async () => {
    const [, far] = await pair(createClientCertificate(authority, 'db.example', terms))
    expect(far.connection.channel!.certificate!.hasName!('db.example')).toBe(false)
  })

  test.each(['TLSv1.3', 'TLSv1.2'] as const)(
    'tls: %s, a session offered again without a certificate: not resumed, no certificate',
    async (maxVersion) => {
      const { address, next } = await serve()
      const [session] = await once(foreign(address, { ...ryan, maxVersion }), 'session')
      const again = foreign(address, { session, maxVersion })
      const far = await next()
      await Promise.all([far.opened, once(again, 'secureConnect')])
      expect([again.isSessionReused(), far.connection.channel!.certificate]).toEqual([
        false,
        undefined,
      ])
    },
  )
})

describe('tls: handshakes', () => {
  test('tls: two connections: both ends of each share a binding that the other lacks', async () => {
    const bindings = [...(await pair()), ...(await pair())].map(({ connection }) =>
      connection.channel!.binding.toString('hex'),
    )
    expect(bindings).toEqual([bindings[0], bindings[0], bindings[2], bindings[2]])
    expect(bindings[0]).toHaveLength(64)
    expect(bindings[0]).not.toBe(bindings[2])
  })

  test('tls: the first chunk is a single byte: the handshake completes', async () => {
    const { address, next } = await serve()
    const proxy = net.createServer((near) => {
      const far = net.connect(address)
      ends.push(() => [near.destroy(), far.destroy()])
      far.pipe(near)
      near.once('data', (hello: Buffer) => {
        near.pause()
        far.write(hello.subarray(0, 1))
        void arrival.then(() => {
          far.write(hello.subarray(1))
          near.pipe(far)
        })
      })
    })
    const arrival = next()
    foreign(await listening(proxy)).write('hello')
    expect(String(await (await arrival).received(5))).toBe('hello')
  })

  test('tls: half a handshake: never open, and the owner can close it', async () => {
    const { address, next } = await serve()
    const socket = net.connect(address).resume()
    socket.write(Buffer.of(0x16, 3, 1, 1, 0, 1))
    const far = await next()
    far.connection.destroy()
    await Promise.all([far.closed, once(socket, 'close')])
    expect(far.connection.channel).toBeUndefined()
  })

  test('tls: garbage after the first byte: closed with a readable error', async () => {
    const { address, next } = await serve()
    net
      .connect(address)
      .resume()
      .on('error', () => {})
      .end('\x16 this is no handshake\r\n')
    expect((await (await next()).closed)?.message).toMatch(/^TLS failed: [a-z ]+$/)
  })

  test('tls: renegotiation: refused, and the channel stays', async () => {
    const { address, next } = await serve()
    const socket = foreign(address, { maxVersion: 'TLSv1.2' })
    const far = await next()
    await once(socket, 'secureConnect')
    const outcome = new Promise<Error | null>((resolve) => {
      socket.on('error', resolve)
      socket.renegotiate({}, resolve)
    })
    expect((await outcome)?.message).toContain('no renegotiation')
    socket.destroy()
    await far.closed
  })

  test('tls: onOpen: only after the handshake, and an IP address is not sent as a name', async () => {
    const server = tls.createServer(own)
    const address = await listening(server)
    for (const [name, sent] of [
      [HOST, false],
      ['db.example', 'db.example'],
    ] as const) {
      const near = dial(address, { ca: authority.cert }, name)
      const accepted = once(server, 'secureConnection')
      await near.opened
      expect(near.connection.channel!.certificate!.isTrusted).toBe(true)
      const [socket] = await accepted
      socket.on('error', () => {})
      expect(socket.servername).toBe(sent)
    }
  })

  test.each([
    [authority.cert, 'other.example', 'is not made out to other.example'],
    [authority.cert, '127.0.0.2', 'is not made out to 127.0.0.2'],
    [authority.cert, '.example', 'is not made out to .example'],
    [stranger.cert, HOST, 'is not signed by a trusted CA'],
    [undefined, HOST, 'is not signed by a trusted CA'],
  ])('tls: the wrong name or CA (%#): refused before a byte is sent', async (ca, name, problem) => {
    const { address, next } = await serve()
    const near = dial(address, { ca }, name)
    near.connection.write(Buffer.from('a password'))
    const far = await next()
    expect(await near.closed).toMatchObject({
      code: 'ECERTIFICATE',
      message: `its certificate ${problem}`,
    })
    await far.closed
    expect(far.chunks).toEqual([])
  })

  test('tls: an answer in plain text: ENOTLS; no answer at all: another error', async () => {
    for (const answer of ['-ERR unknown command\r\n', '']) {
      const server = net.createServer((socket) =>
        socket.on('error', () => {}).once('data', () => socket.end(answer)),
      )
      const error = await dial(await listening(server), {}).closed
      expect((error as NodeJS.ErrnoException).code).toBe(answer === '' ? 'ECONNRESET' : 'ENOTLS')
    }
  })
})

describe('tls: writes', () => {
  test('tls: a write that the system takes: not buffered, and its memory is free', async () => {
    const [near, far] = await pair()
    const memory = Buffer.alloc(1_000)
    for (let round = 1; round <= 20; round += 1) {
      // The previous write, or the last one of the handshake, is complete in the next turn.
      await new Promise(setImmediate)
      far.connection.writeAll([memory.fill(round).subarray(0, 10), memory.subarray(10)])
      expect(far.connection.bufferedBytes).toBe(0)
      memory.fill(0)
      const received = await near.received(round * memory.length)
      expect(received.subarray(-memory.length)).toEqual(Buffer.alloc(memory.length, round))
    }
  })

  test('tls: memory is overwritten whenever nothing is buffered: all bytes are right', async () => {
    const [near, far] = await pair()
    const expected: Buffer[] = []
    for (let round = 1; round <= 200; round += 1) {
      const memory = Buffer.alloc((round * 7_919) % 150_000, round)
      expected.push(Buffer.from(memory))
      far.connection.write(memory)
      if (far.connection.bufferedBytes === 0) memory.fill(0)
      if (round % 3 === 0) await new Promise(setImmediate)
    }
    const all = Buffer.concat(expected)
    expect((await near.received(all.length)).equals(all)).toBe(true)
  })

  testOnUnix('sockets that report a part of a write')(
    'tls: one large write to a slow reader: buffered, and sentBytes shows progress',
    async () => {
      const [near, far] = await pair()
      const bytes = 24 << 20
      near.connection.pause()
      far.connection.write(Buffer.alloc(bytes))
      const before = far.connection.sentBytes
      expect([far.connection.bufferedBytes, before < bytes]).toEqual([bytes, true])
      near.connection.resume()
      await near.received(before + 1)
      expect(far.connection.sentBytes).toBeGreaterThan(before)
    },
  )

  test('tls: an end without close_notify: the whole records are delivered, then it closes', async () => {
    const { address, next } = await serve()
    const plain = net.connect(address)
    const socket = foreign(address, { socket: plain })
    socket.write('half a mess')
    const far = await next()
    await far.received(11)
    plain.destroy()
    await far.closed
    expect(String(Buffer.concat(far.chunks))).toBe('half a mess')
  })
})
