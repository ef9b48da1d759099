import { once } from 'node:events'
import { connect } from 'node:http2'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { type Connection, Http2Server, nodePorts } from '../../src'

const MIB = 1024 * 1024

describe('http2 server', () => {
  test.each([16, 1])(
    'http2 server: unread bodies, %d connections: bounded memory',
    async (count) => {
      const { network, timers } = nodePorts()
      const server = new Http2Server({ headerBytesMax: 16_384, streamsMax: 100 }, timers)
      const requests: Connection[] = []
      const counts = { arrived: 0, read: 0 }
      const paused = new Set<Connection>()
      const listener = await network.listen({ host: '127.0.0.1', port: 0 }, (connection) => {
        const { pause, resume } = connection
        connection.pause = () => {
          paused.add(connection)
          pause.call(connection)
        }
        connection.resume = () => {
          paused.delete(connection)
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
      const url = `http://127.0.0.1:${listener.address.port}`
      const sessions = Array.from({ length: count }, () => connect(url, { maxSessionMemory: 200 }))
      const body = Buffer.alloc(4 * MIB)
      const upload = (i: number) => {
        const headers = { ':method': 'PUT', 'content-length': body.length }
        return sessions[i % count]!.request(headers)
          .on('error', () => {})
          .end(body)
      }
      const until = async (isDone: () => boolean) => {
        while (!isDone()) await nextTurn()
      }
      try {
        // The whole body is sent although the server acknowledges none of it.
        await once(upload(0), 'finish')
        for (let i = 1; i < 16; i += 1) upload(i)
        await until(() => requests.length === 16)
        if (count === 1) {
          // The unread bodies of a connection do not hold up the one that is read.
          requests[15]!.resume()
          await until(() => counts.read > body.length)
        } else await until(() => paused.size > 0 && counts.arrived > 32 * MIB)
        for (let i = 0; i < 1_000; i += 1) await nextTurn()
        expect(counts.arrived).toBeLessThan(36 * MIB)
        for (const request of requests) request.resume()
        await until(() => counts.read > 16 * body.length)
        expect(paused.size).toBe(0)
      } finally {
        for (const session of sessions) session.destroy()
        await listener.close()
      }
    },
  )
})
