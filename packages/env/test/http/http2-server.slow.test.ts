import { type ClientHttp2Session, connect } from 'node:http2'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { type Connection, Http2Server, nodePorts } from '../../src'

const MIB = 1024 * 1024
const BODY = Buffer.alloc(MIB)

let close: (() => Promise<void>) | undefined

/** A server that reads no body until its request is resumed. */
async function listen() {
  const { network, timers } = nodePorts()
  const server = new Http2Server({ headerBytesMax: 16_384, streamsMax: 100 }, timers)
  const requests: { connection: Connection; readBytes: number }[] = []
  const counts = { arrived: 0, closed: 0, isDeaf: false }
  const listener = await network.listen({ host: '127.0.0.1', port: 0 }, (carrier) => {
    const write = carrier.write.bind(carrier)
    carrier.write = (bytes) => write(counts.isDeaf ? withoutSettings(bytes) : bytes)
    const link = server.serve(carrier, (connection) => {
      const request = { connection, readBytes: 0 }
      requests.push(request)
      const onData = ({ length }: Buffer) => {
        request.readBytes += length
      }
      connection.setHandlers({ onData, onClose() {} })
      connection.pause()
    })
    carrier.setHandlers({
      onData(chunk) {
        counts.arrived += chunk.length
        link.receive(chunk)
      },
      onDrain: () => link.drained(),
      onClose() {
        counts.closed += 1
        link.closed()
      },
    })
  })
  const sessions: ClientHttp2Session[] = []
  const dial = () => {
    const url = `http://127.0.0.1:${listener.address.port}`
    sessions.push(connect(url, { maxSessionMemory: 200 }).on('error', () => {}))
    return sessions.at(-1)!
  }
  close = async () => {
    for (const session of sessions) session.destroy()
    await listener.close()
  }
  /** Begins a body that never ends, and waits until its connection has a wide window. */
  const widen = async (session: ClientHttp2Session) => {
    const index = requests.length
    const stream = put(session)
    stream.write(BODY.subarray(0, 100_000))
    await until(() => requests.length > index)
    requests[index]!.connection.resume()
    await until(() => session.remoteSettings.initialWindowSize! > MIB)
    return stream
  }
  return { requests, counts, dial, widen }
}

/** Turns each SETTINGS frame with one entry into a frame of an unknown type, which is ignored. */
function withoutSettings(bytes: Buffer): Buffer {
  return Buffer.from(bytes.toString('latin1').replaceAll('\0\0\x06\x04', '\0\0\x06\xee'), 'latin1')
}

function put(session: ClientHttp2Session) {
  return session.request({ ':method': 'PUT' }).on('error', () => {})
}

async function until(isDone: () => boolean): Promise<void> {
  while (!isDone() && close !== undefined) await nextTurn()
}

describe('http2 server', () => {
  afterEach(async () => {
    await close?.()
    close = undefined
  })

  test.each([
    [1, 20],
    [10, 6],
    [40, 1],
  ])('%d connections with %d waiting bodies: each can be read alone', async (count, each) => {
    const { requests, counts, dial, widen } = await listen()
    const sessions = Array.from({ length: count }, dial)
    const wide = sessions.slice(0, 5)
    for (const session of wide) await widen(session)
    for (const session of sessions) for (let i = 0; i < each; i += 1) put(session).end(BODY)
    await until(() => requests.length === wide.length + count * each)
    let readBytes = 0
    for (const request of requests.slice(wide.length).reverse()) {
      request.connection.resume()
      await until(() => request.readBytes > BODY.length)
      readBytes += BODY.length
      expect(counts.arrived - readBytes).toBeLessThan(36 * MIB)
    }
  })

  test('uploads end or are cut off: later connections get the wide window', async () => {
    const { dial, widen } = await listen()
    for (let i = 0; i < 6; i += 1) (await widen(dial())).end()
    for (let i = 0; i < 6; i += 1) (await widen(dial())).session!.destroy()
  })

  test('a client ignores that its window is narrowed: it is disconnected', async () => {
    const { counts, dial, widen } = await listen()
    const session = dial()
    await widen(session)
    counts.isDeaf = true
    for (let i = 0; i < 20; i += 1) put(session).end(BODY)
    await until(() => counts.closed > 0)
    expect(counts.arrived).toBeLessThan(16 * MIB)
  })
})
