import { startCluster } from '@cassiopeia/server'
import { sdkDoor, VALUE } from './doors'

const TASKS = 2_000

describe('burst', () => {
  test('burst: tasks of a new client that read and then write: nothing is refused', async () => {
    const cluster = await startCluster({ simulated: true })
    const door = await sdkDoor(cluster, async (client, key) => {
      await client.get(key)
      await client.set(key, VALUE)
    })
    const tasks = Array.from({ length: TASKS }, (_, i) => door.call(`key:${i}`))
    const outcomes = await cluster.run(Promise.all(tasks))
    expect(outcomes.filter((outcome) => outcome === 'ok').length).toBe(TASKS)
  })
})
