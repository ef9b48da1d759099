import type { SimulatedCluster } from '@cassiopeia/server'
import { KeyService } from '../../../kv/src/services/keys/key-service'
import { connectClient, withCluster } from '../../../kv/test/node/support'
import { partsOf } from '../../../kv/test/replication/transactions/internals'
import { BLANK_VERSION, REREAD_KEYS_MAX } from '../../src/watching/blank-keys'
import { expectAnswers, RespClient } from '../resp-client'

afterEach(() => jest.restoreAllMocks())

async function watch(cluster: SimulatedCluster): Promise<RespClient> {
  const client = await RespClient.dial(cluster)
  await expectAnswers(cluster, client, [['WATCH missing', 'OK']])
  return client
}

function exec(cluster: SimulatedCluster, client: RespClient, answer: string[] | null) {
  return expectAnswers(cluster, client, [
    ['MULTI', 'OK'],
    ['SET result 1', 'QUEUED'],
    ['EXEC', answer],
  ])
}

/** Creates and deletes the key, and purges its tombstone. */
async function changeWithoutTrace(cluster: SimulatedCluster, nodes: number, key: string) {
  const other = await connectClient(cluster)
  await cluster.run(other.set(key, 1))
  await cluster.run(other.del(key))
  await cluster.advance(15_000)
  await cluster.run(other.repair(), 600_000)
  await cluster.advance(5_000)
  for (let node = 0; node < nodes; node++) {
    const { store } = partsOf(cluster, node).serial.parts
    await cluster.run(store.compact())
    expect(store.stats().tombstonesPurged).toBeGreaterThan(0)
  }
  await cluster.run(other.disconnect())
}

describe.each([1, 3])('resp: WATCH of a missing key on %i nodes', (nodes) => {
  test.each([
    ['missing', null],
    ['another', ['OK']],
  ])('"%s" is created, deleted and purged: EXEC answers %j', async (key, answer) => {
    await withCluster({ nodes, seed: 1 }, async (cluster) => {
      const client = await watch(cluster)
      await changeWithoutTrace(cluster, nodes, key)
      await exec(cluster, client, answer)
    })
  })
})

test.each([
  [2_000, 10_000, ['OK']],
  [20_000, 0, null],
  [20_000, 10_000, null],
])(
  'resp: WATCH of a missing key: reads fail for %i ms, then work for %i: EXEC answers %j',
  async (failMs, workMs, answer) => {
    await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
      const client = await watch(cluster)
      const reads = jest.spyOn(KeyService.prototype, 'versionOf').mockRejectedValue(new Error())
      await cluster.advance(failMs)
      reads.mockRestore()
      await cluster.advance(workMs)
      await exec(cluster, client, answer)
    })
  },
)

test.each(['UNWATCH', 'QUIT'])('resp: WATCH of a missing key: %s ends its reads', async (end) => {
  await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
    await expectAnswers(cluster, await watch(cluster), [[end, 'OK']])
    const reads = jest.spyOn(KeyService.prototype, 'versionOf')
    await cluster.advance(10_000)
    expect(reads).not.toHaveBeenCalled()
  })
})

test('resp: WATCH of many missing keys: the oldest and largest are not read again', async () => {
  await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
    let reads = 0
    jest.spyOn(KeyService.prototype, 'versionOf').mockImplementation(async () => {
      reads += 1
      return BLANK_VERSION
    })
    const watchMany = async (count: number) => {
      const client = await RespClient.dial(cluster)
      const keys = Array.from({ length: count }, (_, i) => `k${i}`)
      expect(await cluster.run(client.ask('WATCH', ...keys))).toBe('OK')
      return client
    }
    const half = REREAD_KEYS_MAX / 2
    const oldest = await watch(cluster)
    await watchMany(half)
    await watchMany(half - 1)
    const newest = await watch(cluster)
    const largest = await watchMany(half + 1)
    await cluster.advance(1_500)
    reads = 0
    await cluster.advance(5_000)
    expect(reads).toBe(4 * REREAD_KEYS_MAX)
    await exec(cluster, oldest, null)
    await exec(cluster, largest, null)
    await exec(cluster, newest, ['OK'])
  })
})
