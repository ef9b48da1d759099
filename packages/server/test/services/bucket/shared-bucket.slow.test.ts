import { SimS3 } from '@cassiopeia/bucket'
import { deepOnly, deepTest } from '../../../../../test/tiers'
import { ask } from '../../protocols/http/http-client'
import { CONTENT, FILES, hashOf, KEY, type World, withWorld } from './bucket-world'

const OPTIONS = { files: FILES, filesKeep: '5s' }
const TWO_BUCKETS = /s3:\/\/acme\/files is one bucket for \S+, and another one for \S+/

/** A second server with a bucket of the same name. */
function secondServer({ cluster }: World): SimS3 {
  return new SimS3(cluster.simulation, 'acme', 'http://other.test:9000')
}

/** A node reads the variables when it first uses the bucket, which is within its restart. */
function restartWith(world: World, index: number, { variables }: SimS3): Promise<void> {
  Object.assign(world.cluster.simulation.variables, variables)
  return world.restart(OPTIONS, [index])
}

test('shared bucket: two servers from the start: the setting waits for one', async () => {
  await withWorld(2, async (world) => {
    const { cluster, client, s3 } = world
    const other = secondServer(world)
    await cluster.run(client.files.put(CONTENT))
    await restartWith(world, 0, s3)
    await restartWith(world, 1, other)
    await world.until(() => TWO_BUCKETS.test(world.problems))
    expect([world.status.files, await world.chunks()]).toEqual([undefined, 12])
    await restartWith(world, 1, s3)
    await world.until(() => world.status.files?.progress?.files === 1 && world.problems === '')
    expect([s3.objects.size, other.objects.size, await world.get()]).toEqual([1, 0, KEY])
  })
})

test.each([0, ...deepOnly(1)])(
  'shared bucket: node %i restarts with a copy of the bucket: nothing moves or is deleted',
  async (index) => {
    await withWorld(2, async (world) => {
      const { cluster, client, s3 } = world
      await world.moveOut()
      const other = secondServer(world)
      for (const [key, bytes] of s3.objects) other.objects.set(key, bytes)
      await restartWith(world, index, other)
      // No file is waiting yet.
      await world.until(() => TWO_BUCKETS.test(world.problems))
      const { key } = await cluster.run(client.files.put(`${CONTENT}!`))
      await cluster.run(client.files.delete(KEY))
      await cluster.advance(40_000)
      expect([await world.chunks(), s3.objects.size, other.objects.size]).toEqual([12, 1, 1])
      expect(hashOf((await ask(cluster, 'GET', `/v1/files/${key}`)).body)).toBe(key)

      await restartWith(world, 1 - index, other)
      await world.until(async () => (await world.chunks()) === 0 && other.objects.size === 1)
      await world.until(() => world.problems === '')
      expect(hashOf((await ask(cluster, 'GET', `/v1/files/${key}`)).body)).toBe(key)
    })
  },
)

deepTest('shared bucket: a member cannot read it: files stay while that member is up', async () => {
  await withWorld(3, async (world) => {
    const { cluster, client, s3 } = world
    const writers = new Set<string>()
    s3.onRequest = ({ method, key, from }) => {
      if (method === 'PUT' && !key.includes('/probe-')) writers.add(from)
    }
    await world.moveOut()
    // Node 0 reports the status, and the mover must go on.
    const index = [...writers][0]!.endsWith('1') ? 2 : 1
    Object.assign(cluster.simulation.variables, { AWS_ACCESS_KEY_ID: 'revoked' })
    s3.faults = { expiredKeys: ['revoked'] }
    await world.restart({}, [index])
    await cluster.run(client.files.put(`${CONTENT}!`))
    const refusal = `${cluster.contactPoints[index]} cannot use the bucket`
    await world.until(() => world.problems.includes(refusal))
    expect(await world.chunks()).toBe(12)
    cluster.kill(index)
    await world.until(async () => (await world.chunks()) === 0)
  })
})
