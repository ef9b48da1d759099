import { World } from '../world'

describe('client: touch', () => {
  it('client: touch: no answer: it may have been applied', async () => {
    const world = await World.make()
    const client = await world.connected({ timeoutMs: 300 })
    for (const node of world.all) node.script = () => true
    const error = await world.failure(client.touch('k', { ttlMs: 5 }))
    expect(error).toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'unknown' })
  })
})
