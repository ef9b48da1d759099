import { momentOf } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import type { OperationOptions } from '../../../src/replication/paxos/serial-service'
import { withCluster } from '../../node/support'
import { partsOf } from '../transactions/internals'

const THREE = { nodes: 3, seed: 1 }
const KEY = Buffer.from('key')
const LAG_MS = 400

afterEach(() => jest.restoreAllMocks())

/** Runs an operation on a node. @returns the number of rounds that the node has begun for it. */
async function roundsFor(cluster: SimulatedCluster, node: number, options: OperationOptions = {}) {
  const { serial, time } = partsOf(cluster, node)
  const rounds = jest.spyOn(serial.coordinator, 'round').mockClear()
  await cluster.run(serial.run(KEY, () => ({ result: null }), time.refresh() + 5_000, options))
  return rounds.mock.calls.length
}

test('slow clock: a write must follow a time of another node: it takes one round', async () => {
  await withCluster(THREE, async (cluster) => {
    cluster.skewClock(1, -LAG_MS)
    await cluster.advance(1_000)
    const after = momentOf(partsOf(cluster, 0).serial.newToken())
    expect(await roundsFor(cluster, 1, { after })).toBe(1)
  })
})

test('slow clock: its replica has promised a ballot in advance: the next round is above it', async () => {
  await withCluster(THREE, async (cluster) => {
    cluster.skewClock(1, -LAG_MS)
    await cluster.advance(1_000)
    for (let i = 0; i < 2; i += 1) {
      await roundsFor(cluster, 0, { mayRepeat: true, comesBack: true })
      await cluster.advance(100)
    }
    expect(await roundsFor(cluster, 1)).toBe(1)
  })
})
