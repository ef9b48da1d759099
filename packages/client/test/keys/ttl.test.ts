import { StoredValue } from '../../src'
import { World } from '../world'

it.each([120_000, -120_000])('client: ttl: its clock is %d ms ahead: still right', async (ms) => {
  const world = await World.make()
  const { ports } = world.clientProcess
  let aheadMs = ms
  const clock = Object.create(ports.clock, {
    wallMs: { value: () => ports.clock.wallMs() + aheadMs },
  })
  const client = await world.connected({ ports: { ...ports, clock } })
  await world.run(client.set('k', 1, { ttlMs: 60_000 }))
  expect(await world.run(client.ttl('k'))).toBeCloseTo(60_000, -3)
  aheadMs = 0
  expect(await world.run(client.ttl('k'))).toBeCloseTo(60_000, -3)
})

it('client: ttl: a value that cannot be decoded: has one too', async () => {
  const world = await World.make()
  const client = await world.connected()
  const value = new StoredValue('messagePack', Buffer.of(0xc7, 1, 99, 0, 0))
  await world.run(client.set('k', value, { ttlMs: 60_000 }))
  expect(await world.run(client.ttl('k'))).toBeCloseTo(60_000, -3)
})
