import type { CassioClient } from '@cassiopeia/client'
import type { MembersRequest } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { deepTest } from '../../../../../test/tiers'
import { connectClient, withCluster } from '../../node/support'

/** An operator who works through one node. */
class Operator {
  private constructor(
    private readonly cluster: SimulatedCluster,
    readonly client: CassioClient,
  ) {}

  static async at(cluster: SimulatedCluster, index: number): Promise<Operator> {
    const contactPoints = [cluster.contactPoints[index]!]
    return new Operator(cluster, await connectClient(cluster, { contactPoints }))
  }

  begin(change: MembersRequest) {
    return this.cluster.run(this.client.members({ action: 'change', change }))
  }

  async untilMoved(): Promise<void> {
    do await this.cluster.advance(1_000)
    while ((await this.cluster.run(this.client.members())).move !== null)
  }
}

/** Runs `body` once east is being given up. The keyspace shop had a replica on each side. */
function afterLoss(body: (cluster: SimulatedCluster, west: Operator) => Promise<void>) {
  const options = { datacenters: { east: 1, west: 1 }, node: { partitionBits: 10, home: 'east' } }
  return withCluster(options, async (cluster) => {
    const west = await Operator.at(cluster, 1)
    await cluster.run(west.client.keyspaces.create('shop'))
    await cluster.run(west.client.keyspace('shop').set('order', 1, { consistency: 'EACH_QUORUM' }))
    cluster.powerCut(0)
    await cluster.advance(5_000)
    await west.begin({ lost: ['east'], home: ['west'], acceptLoss: true })
    await body(cluster, west)
  })
}

describe('a lost datacenter', () => {
  deepTest('another takes its place: the status names the keyspace that is left behind', () =>
    afterLoss(async (cluster, west) => {
      await cluster.run(cluster.startNewcomer({ datacenter: 'north' }))
      await west.begin({ add: ['north'], factors: { north: 0 }, acceptLoss: true })
      await cluster.run(west.client.keyspaces.create('new', { factors: { north: 1 } }))
      await cluster.advance(1_000)
      const { problems } = await cluster.run(west.client.status())
      expect(problems).toMatchObject([
        { kind: 'lost-replicas', advice: expect.stringContaining('keyspace shop --rf north=1') },
      ])
    }),
  )

  deepTest.each(['after a restart', 'during the move'])(
    'it is taken back %s: its keyspace outlives the loss of the other',
    (when) =>
      afterLoss(async (cluster, west) => {
        if (when === 'after a restart') {
          await west.untilMoved()
          await cluster.run(cluster.restart(1))
        }
        const index = await cluster.run(cluster.startNewcomer({ datacenter: 'east' }))
        const acceptLoss = when === 'during the move'
        const request = { add: ['east'], factors: { east: 1 }, home: ['west'], acceptLoss }
        const { plan } = await west.begin(request)
        expect(plan!.notes).toEqual(['keyspace shop gets east=1, west=1 (home)'])
        await west.untilMoved()

        cluster.powerCut(1)
        await cluster.advance(5_000)
        const east = await Operator.at(cluster, index)
        await east.begin({ lost: ['west'], home: ['east'], acceptLoss: true })
        await east.untilMoved()
        expect(await cluster.run(east.client.keyspace('shop').get('order'))).toBe(1)
      }),
  )
})
