import { withCluster } from '../../../../kv/test/node/support'
import { LeaseStore } from '../../../src/services/leases/lease-store'
import { connect } from './support'

const TTL_MS = 1_000

afterEach(() => jest.restoreAllMocks())

test.each([
  [[600, 600], 2, false],
  [[1_100, 1_100], 3, false],
  [[1_100, 1_100, 1_100, 1_100, 1_100], 4, true],
])('leases: takes last %j ms: %i are sent; fails: %s', async (delaysMs, takes, fails) => {
  await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
    const client = await connect(cluster, 'program', { timeoutMs: 20_000 })
    const { notify } = LeaseStore.prototype
    let count = 0
    jest.spyOn(LeaseStore.prototype, 'notify').mockImplementation(async function (
      this: LeaseStore,
      deadlineMs,
    ) {
      await cluster.simulation.sleep(delaysMs[count++] ?? 0)
      return notify.call(this, deadlineMs)
    })
    const taking = cluster.run(client.lease('a', { ttlMs: TTL_MS }))
    if (fails) {
      await expect(taking).rejects.toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'unknown' })
    } else {
      const lease = await taking
      await cluster.advance(3 * TTL_MS)
      expect(lease.signal.aborted).toBe(false)
    }
    expect(count).toBe(takes)
  })
})

test('leases: takes through three nodes: their notices do not compete for one key', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const run = jest.spyOn(LeaseStore.prototype, 'run')
    for (const index of [0, 1, 2]) {
      const node = cluster.node(index)
      const params = { name: `lease-${index}`, id: `${index}`.repeat(32), ttlMs: TTL_MS }
      await cluster.run(node.onClientCall('lease-take', params, node.nowMs() + 5_000))
    }
    const notices = run.mock.calls.flatMap(([key]) => key.toString('latin1').match(/n\d$/) ?? [])
    expect(notices.sort()).toEqual(['n0', 'n1', 'n2'])
  })
})
