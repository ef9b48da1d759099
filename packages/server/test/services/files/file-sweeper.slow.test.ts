import { deepTest } from '../../../../../test/tiers'
import type { ClusterView } from '../../../../kv/src/cluster/topology/cluster-view'
import { connectClient, withCluster } from '../../../../kv/test/node/support'
import { FileSweeper } from '../../../src/services/files/file-sweeper'
import { ask } from '../../protocols/http/http-client'

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS

function sweeperOf(ownIndex: number, live: readonly number[], hour = 0, isReadOnly = false) {
  const told: string[] = []
  let failure: Error | undefined
  const isLive = (seat: number) => live.includes(seat)
  const view = { ownIndex, everyone: [0, 1, 2], isLive, map: {}, datacenterOf: () => 'dc1' }
  const sweeper = new FileSweeper(
    {
      isReadOnly,
      wallMs: () => hour * HOUR_MS + 1,
      view: () => view as unknown as ClusterView,
      files: () => ({
        sweep: async () => {
          told.push('sweep')
          if (failure !== undefined) throw failure
          return { kept: 0, removed: 0 }
        },
      }),
      warn: (_, { reason }) => told.push(reason),
    },
    0,
  )
  return { sweeper, told, fail: (error: Error) => (failure = error) }
}

describe('file sweeper', () => {
  test('file sweeper: ten minutes after the start, then once an hour', async () => {
    const { sweeper, told, fail } = sweeperOf(0, [0, 1, 2])
    const counts: number[] = []
    for (let ms = 0; ms <= 3 * HOUR_MS; ms += MINUTE_MS) {
      sweeper.tick(ms)
      await Promise.resolve()
      if (told.length > counts.length) counts.push(ms / MINUTE_MS)
      // It takes its time.
      await new Promise((resolve) => setImmediate(resolve))
    }
    expect(counts).toEqual([10, 70, 130])
    fail(new Error('no majority'))
    sweeper.tick(4 * HOUR_MS)
    await new Promise((resolve) => setImmediate(resolve))
    expect(told.at(-1)).toBe('no majority')
  })

  test.each([
    ['the first one in the first hour', 0, [0, 1, 2], 0, false, 1],
    ['another one', 1, [0, 1, 2], 0, false, 0],
    ['that one, an hour later', 1, [0, 1, 2], 1, false, 1],
    ['the first that is up', 1, [1, 2], 0, false, 1],
    ['one that writes nothing', 0, [0, 1, 2], 0, true, 0],
  ])('file sweeper: %s', (_, own, live, hour, isReadOnly, sweeps) => {
    const { sweeper, told } = sweeperOf(own, live, hour, isReadOnly)
    sweeper.tick(HOUR_MS)
    expect(told).toHaveLength(sweeps)
  })

  deepTest(
    'file sweeper: an upload that was idle for a day: removed by the node itself',
    async () => {
      const options = { nodes: 1, seed: 'file sweeper', node: { valueBytesMax: 4_096 } }
      await withCluster(options, async (cluster) => {
        const headers = { 'Upload-Length': '100000' }
        const path = (await ask(cluster, 'POST', '/v1/uploads', { headers })).headers.location!
        const patch = { 'Upload-Offset': '0', 'Content-Type': 'application/offset+octet-stream' }
        await ask(cluster, 'PATCH', path, { headers: patch, body: 'x'.repeat(50_000) })
        const client = await connectClient(cluster)
        const prefix = Buffer.from('\xff\0cassiopeia-files\0', 'latin1')
        const count = async () => {
          let found = 0
          for await (const _ of client.keys({ prefix, keyEncoding: 'buffer' })) found += 1
          return found
        }
        expect(await cluster.run(count())).toBeGreaterThan(12)
        cluster.skewClock(0, 25 * HOUR_MS)
        await cluster.advance(11 * MINUTE_MS)
        expect((await ask(cluster, 'GET', path)).status).toBe(404)
        // Until the next look finds nothing, there is a mark that there may be uploads.
        expect(await cluster.run(count())).toBe(1)
      })
    },
  )
})
