import { once } from 'node:events'
import { type AddressInfo, createServer, Socket } from 'node:net'
import { RedisConnection } from '../../src/redis/connection'
import { readSourceUrl } from '../../src/redis/source-url'

afterEach(() => jest.restoreAllMocks())

test('connection: Redis falls silent after an idle time: the call fails', async () => {
  const server = createServer((socket) => socket.resume()).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const timeouts = jest.spyOn(Socket.prototype, 'setTimeout')
  const address = readSourceUrl(`redis://127.0.0.1:${(server.address() as AddressInfo).port}`)
  const connection = await RedisConnection.open({ address, password: undefined })
  const socket = timeouts.mock.contexts[0] as Socket
  socket.emit('timeout')
  const answer = connection.call('PING')
  socket.emit('timeout')
  connection.close()
  server.close()
  await expect(answer).rejects.toThrow('Redis does not answer')
})
