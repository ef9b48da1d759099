import { CassioError, MALFORMED_COMMAND, MessageType, parseReply } from '@cassiopeia/protocol'
import { World } from '../world'

test('handles: a node of an older version: reads and changes say so', async () => {
  const world = await World.make()
  const list = (await world.connected()).listAt('list')
  for (const node of world.all) {
    node.script = (request) => {
      if (request.type !== MessageType.CALL || request.call.method === 'map') return false
      const { method } = request.call
      const message = method === 'serial' ? MALFORMED_COMMAND : `there is no method "${method}"`
      request.fault(new CassioError('CASSIO_INVALID', message))
      return true
    }
  }
  for (const call of [() => list.size(), () => list.push('a')]) {
    const { message, applied } = await world.failure(call())
    expect(message).toContain('has no handles for collections: upgrade it')
    expect(applied).toBe('none')
  }
})

test.each([
  '',
  ':1',
  '$5\r\nab\r\n',
  '*2\r\n:1\r\n',
  '*1\r\n*0\r\n',
  ':1\r\n:2\r\n',
  '*99999999\r\n',
])('handles: the malformed reply %j: CASSIO_PROTOCOL', (text) => {
  const refused = expect.objectContaining({ code: 'CASSIO_PROTOCOL' })
  expect(() => parseReply(Buffer.from(text))).toThrow(refused)
})
