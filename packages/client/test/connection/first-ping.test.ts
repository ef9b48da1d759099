import { CassioError, CELL_STAMP_AT, MessageType, stampMs } from '@cassiopeia/protocol'
import { World } from '../world'

test('stamp floor: a first ping is held up: a repeated write is not a second ahead', async () => {
  const world = await World.make({ nodes: ['n1', 'n2'] })
  const [near, held, machine] = [world.node('n1'), world.node('n2'), world.process('n2')]
  // The node stalls after its WELCOME, and again after it has answered the first PING.
  const stall = () => void held.ports.timers.soon(() => machine.pause())
  held.onPing = stall
  held.onHandshake = (type, message) => {
    if (type === MessageType.WELCOME) stall()
    return message
  }
  const client = await world.connected({ contactPoints: ['n1:9000'] })
  await world.simulation.advance(2_000)
  machine.resume()
  await world.simulation.advance(10)
  near.script = (request) => {
    if (request.type !== MessageType.PUT || near.ofType(MessageType.PUT).length > 1) return false
    request.fault(new CassioError('CASSIO_TIMEOUT', 'too slow'))
    return true
  }
  await world.run(client.set('key', 1))
  const { cell } = near.ofType(MessageType.PUT).at(-1)!
  const aheadMs = stampMs(cell, CELL_STAMP_AT) - near.ports.clock.wallMs()
  expect(aheadMs).toBeGreaterThan(0)
  expect(aheadMs).toBeLessThan(200)
})
