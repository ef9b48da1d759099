import { once } from 'node:events'
import { connect } from 'node:http2'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { type Connection, Http2Server, nodePorts } from '../../src'

const MIB = 1024 * 1024

describe('http2 server', () => {
  test('http2 server: bodies that are not read: a wide window, but bounded memory', async () => {
    const { network, timers } = nodePorts()
    const server = new Http2Server({ headerBytesMax: 16_384, streamsMax: 100 }, timers)
    const requests: Connection[] = []
    const counts = { arrived: 0, read: 0, isPaused: false }
    const listener = await network.listen({ host: '127.0.0.1', port: 0 }, (connection) => {
      const { pause, resume } = connection
      connection.pause = () => {
        counts.isPaused = true
        pause.call(connection)
      }
      connection.resume = () => {
        counts.isPaused = false
        resume.call(connection)
      }
      const link = server.serve(connection, (request) => {
        requests.push(request)
        const onData = ({ length }: Buffer) => {
          counts.read += length
        }
        request.setHandlers({ onData, onClose() {} })
        request.pause()
      })
      connection.setHandlers({
        onData(chunk) {
          counts.arrived += chunk.length
          link.receive(chunk)
        },
        onDrain: () => link.drained(),
        onClose: () => link.closed(),
      })
    })
    const session = connect(`http://127.0.0.1:${listener.address.port}`, { maxSessionMemory: 200 })
    const body = Buffer.alloc(4 * MIB)
    const upload = () => {
      const headers = { ':method': 'PUT', 'content-length': body.length }
      return session
        .request(headers)
        .on('error', () => {})
        .end(body)
    }
    const until = async (isDone: () => boolean) => {
      while (!isDone()) await nextTurn()
    }
    try {
      // The whole body is sent although the server acknowledges none of it.
      await once(upload(), 'finish')
      for (let i = 1; i < 16; i += 1) upload()
      await until(() => counts.isPaused && counts.arrived > 32 * MIB)
      for (let i = 0; i < 1_000; i += 1) await nextTurn()
      expect(counts.arrived).toBeLessThan(34 * MIB)
      for (const request of requests) request.resume()
      await until(() => counts.read > 16 * body.length)
      expect(counts.isPaused).toBe(false)
    } finally {
      session.destroy()
      await listener.close()
    }
  })
})
