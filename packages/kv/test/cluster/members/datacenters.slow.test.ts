import { describeScheme } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { deepTest } from '../../../../../test/tiers'
import { connectClient, failure, withCluster } from '../../node/support'

const node = { partitionBits: 10 }
const LOST = { lost: ['east'], home: ['west'], acceptLoss: true }

function mapOf(cluster: SimulatedCluster, index: number) {
  return cluster.node(index).context.view.map
}

function votingDatacenters(cluster: SimulatedCluster, index: number): string[] {
  const { members, voters } = mapOf(cluster, index)
  return members.flatMap(({ id, datacenter }) => (voters.includes(id) ? [datacenter] : [])).sort()
}

function logged(cluster: SimulatedCluster, text: string): number {
  const lines = cluster.contactPoints.flatMap((_, index) => cluster.machine(index).logLines())
  return lines.filter((line) => JSON.stringify(line).includes(text)).length
}

describe('members by datacenter', () => {
  deepTest(
    '130 ms each way: no node is suspected, plans use the latency, and voters follow',
    async () => {
      const datacenters = { east: 2, west: 2 }
      await withCluster(
        { datacenters, latencyMs: 130, seed: 1, node: { ...node, home: 'east' } },
        async (cluster) => {
          await cluster.run(cluster.startNewcomer({ datacenter: 'north' }))
          await cluster.advance(12_000)
          expect(votingDatacenters(cluster, 0)).toEqual(['east', 'east', 'north', 'west', 'west'])
          expect(logged(cluster, 'peer does not answer')).toBe(0)
          const { plan } = await cluster.run(cluster.members.ask('plan', { home: ['west'] }))
          expect(plan!.slower).toMatchObject([{ datacenter: 'east', level: 'QUORUM' }])
          expect(plan!.slower![0]!.thenMs).toBeGreaterThan(250)

          // The node in north breaks the tie, so the voters outlive the home.
          const answering = await failure(cluster.run(cluster.members.ask('change', LOST)))
          expect(answering.message).toMatch(/^east still answers/)
          for (const index of cluster.nodesIn('east')) cluster.kill(index)
          await cluster.run(cluster.members.begin(LOST))
          await cluster.advance(5_000)
          expect(mapOf(cluster, 2).epoch).toBeLessThan(1_000)
          expect(votingDatacenters(cluster, 2)).toEqual(['north', 'west', 'west'])
        },
      )
    },
  )

  deepTest(
    'the home is lost with most voters: a survivor takes over, and its nodes rejoin',
    async () => {
      const datacenters = { east: 3, west: 3 }
      await withCluster(
        { datacenters, latencyMs: 40, seed: 1, node: { ...node, home: 'east' } },
        async (cluster) => {
          const client = await connectClient(cluster, {
            contactPoints: [cluster.contactPoints[5]!],
          })
          await cluster.run(client.set('key', 'value', { consistency: 'ALL' }))
          await cluster.advance(2_000)
          const [first, ...others] = cluster.nodesIn('east')
          for (const index of others) cluster.kill(index)
          const ask = (change: object) => cluster.run(client.members({ action: 'change', change }))
          await cluster.advance(10_000)
          expect((await failure(ask(LOST))).message).toContain('east still answers')
          cluster.kill(first!)
          await cluster.advance(20_000)
          const { problems } = await cluster.run(client.status(cluster.contactPoints[5]))
          expect(problems!.map(({ advice }) => advice.split('type: ')[1])).toEqual(
            Array(4).fill('cassio members --lost east --home west --accept-loss'),
          )
          expect((await failure(ask({ lost: ['esat'] }))).message).toContain(
            'Datacenters: east, west',
          )
          const unaccepted = await failure(ask({ ...LOST, acceptLoss: false }))
          expect(unaccepted.message).toMatch(/nothing has arrived from east for 2[01]s/)

          await ask(LOST)
          await cluster.advance(5_000)
          expect(describeScheme(mapOf(cluster, 5).scheme!)).toBe('west=3 (home)')
          expect(votingDatacenters(cluster, 5)).toEqual(['west', 'west', 'west'])
          await cluster.run(client.members({ action: 'change', change: LOST, isRepeat: true }))

          // The old voters return together, and learn that they were removed.
          const rejoin = { rejoin: true, join: [cluster.contactPoints[5]!] }
          const restartEast = () =>
            Promise.all([0, 1, 2].map((index) => cluster.restart(index, rejoin)))
          await cluster.run(restartEast())
          await cluster.advance(3_000)
          expect([0, 1, 2].filter((index) => cluster.isRunning(index))).toEqual([])
          await cluster.run(restartEast())
          expect(cluster.node(0).context.view.ownIndex).toBeGreaterThan(5)
          await ask({ add: ['east'], factors: { east: 3 } })
          expect(await cluster.run(client.get('key'))).toBe('value')
        },
      )
    },
  )

  deepTest(
    'the successor dies before others know of its map: no second node takes over',
    async () => {
      await withCluster(
        { datacenters: { east: 2, west: 3 }, seed: 1, node: { ...node, home: 'east' } },
        async (cluster) => {
          await cluster.run(cluster.members.ask('progress'))
          const client = await connectClient(cluster, {
            contactPoints: [cluster.contactPoints[4]!],
          })
          await cluster.run(client.keyspaces.create('before', { factors: { west: 1 } }))
          await cluster.advance(1_000)
          for (const index of cluster.nodesIn('east')) cluster.kill(index)
          await cluster.advance(5_000)
          const seatOf = (index: number) => cluster.node(index).context.view.ownIndex
          const [successor, other] = cluster.nodesIn('west').sort((a, b) => seatOf(a) - seatOf(b))
          const giveUp = (index: number) => {
            const asked = cluster.node(index)
            const params = { action: 'change', wish: LOST }
            return asked.onClientCall('members', params, asked.nowMs() + 1_000)
          }
          await cluster.run(giveUp(successor!))
          cluster.kill(successor!)
          await cluster.advance(5_000)
          expect(mapOf(cluster, other!).epoch).toBeLessThan(1_000)
          const refusal = await failure(cluster.run(giveUp(other!)))
          expect(refusal.message).toContain(`${cluster.contactPoints[successor!]} has begun`)

          await cluster.run(cluster.restart(successor!))
          await cluster.advance(3_000)
          expect(votingDatacenters(cluster, other!)).toEqual(['west', 'west', 'west'])
          // The lost voters may have created keyspaces, whose ids clients and tokens still have.
          expect(mapOf(cluster, other!).keyspacesCreated).toBeGreaterThan(1_000)
          expect(mapOf(cluster, other!).factorEpoch).toBeGreaterThan(100_000)
        },
      )
    },
  )

  it('a survivor is paused until the deadline has passed: the successor does not take over', async () => {
    await withCluster(
      { datacenters: { east: 2, west: 3 }, seed: 1, node: { ...node, home: 'east' } },
      async (cluster) => {
        for (const index of cluster.nodesIn('east')) cluster.kill(index)
        await cluster.advance(5_000)
        const seatOf = (index: number) => cluster.node(index).context.view.ownIndex
        const [successor, other] = cluster.nodesIn('west').sort((a, b) => seatOf(a) - seatOf(b))
        const asked = cluster.node(successor!)
        cluster.pause(other!)
        const params = { action: 'change', wish: LOST }
        const answer = failure(asked.onClientCall('members', params, asked.nowMs() + 100))
        await cluster.advance(200)
        cluster.resume(other!)
        await cluster.advance(3_000)
        expect(await answer).toMatchObject({ code: 'CASSIO_TIMEOUT' })
        expect(mapOf(cluster, successor!).epoch).toBeLessThan(1_000)
      },
    )
  })

  it('most survivors are down too: no node takes over', async () => {
    await withCluster(
      { datacenters: { east: 3, west: 3 }, seed: 1, node: { ...node, home: 'east' } },
      async (cluster) => {
        for (const index of [0, 1, 2, 3, 4]) cluster.kill(index)
        await cluster.advance(3_000)
        const refusal = await failure(cluster.run(cluster.members.ask('change', LOST)))
        expect(refusal.message).toContain('most other members must answer')
      },
    )
  })

  it('a datacenter is silent, and the home lacks a quorum: the advice tells the two apart', async () => {
    await withCluster(
      { datacenters: { east: 2, west: 2 }, seed: 1, node: { ...node, home: 'east' } },
      async (cluster) => {
        for (const index of [1, 2, 3]) cluster.kill(index)
        await cluster.advance(5_000)
        const problems = cluster.node(0).reports.status().problems!
        const optionFor = (node: string) =>
          /--(?:recover|replace|lost)/.exec(problems.find((each) => each.node === node)!.advice)![0]
        expect(['', ...cluster.contactPoints.slice(1)].map(optionFor)).toEqual([
          '--recover',
          '--replace',
          '--lost',
          '--lost',
        ])
      },
    )
  })

  it('names: can be corrected until the first scheme, and are permanent then', async () => {
    await withCluster({ nodes: 1, seed: 1, node }, async (cluster) => {
      const place = [{ node: cluster.contactPoints[0]!, datacenter: 'east', rack: 'a' }]
      await cluster.run(cluster.members.change({ place }))
      await cluster.run(cluster.members.begin({ factors: { east: 1 } }))
      await cluster.advance(1_000)
      await cluster.run(cluster.restart(0))
      const refusal = await failure(cluster.run(cluster.restart(0, { datacenter: 'west' })))
      expect(refusal.message).toBe('this node is in east/a, but was started with west/a')
      await cluster.run(cluster.restart(0, { datacenter: 'east' }))
    })
  })
})
