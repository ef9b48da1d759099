import { Simulation } from '@cassiopeia/env'
import { FEATURE_LEVEL_MAX, FEATURE_LEVEL_MIN } from '@cassiopeia/protocol'
import { type SimulatedCluster, startNode } from '@cassiopeia/server'
import { deepTest } from '../../../../../test/tiers'
import { connectClient, failure, withCluster } from '../../node/support'

const HELD = { partitionBits: 10, featureLevelMax: FEATURE_LEVEL_MIN }
const FREE = { featureLevelMax: FEATURE_LEVEL_MAX }
/** An election and both steps take less. */
const RISE_MS = 8_000

function levels(cluster: SimulatedCluster): number[] {
  const running = [...cluster.contactPoints.keys()].filter((index) => cluster.isRunning(index))
  return running.map((index) => cluster.node(index).featureLevel)
}

async function restart(cluster: SimulatedCluster, indexes: readonly number[]): Promise<void> {
  for (const index of indexes) await cluster.run(cluster.restart(index, FREE))
}

function requireLevel(cluster: SimulatedCluster): Promise<void> {
  const { features } = cluster.node(0).context
  return cluster.run(async () => features.require(FEATURE_LEVEL_MAX, 'a feature'))
}

describe('feature level', () => {
  test.each([1, 3])('feature level: %d founders: the first map has it', async (nodes) => {
    await withCluster({ nodes }, async (cluster) => {
      const client = await connectClient(cluster)
      expect(client.clusterMap()).toMatchObject({ epoch: 1, featureLevel: FEATURE_LEVEL_MAX })
      expect(await cluster.run(client.status())).toMatchObject({
        featureLevel: FEATURE_LEVEL_MAX,
        featureLevelBlockers: [],
        members: Array(nodes).fill({ featureLevelMax: FEATURE_LEVEL_MAX }),
      })
      await requireLevel(cluster)
    })
  })

  test('feature level: one founder is limited, and comes last: all found at its level', async () => {
    const simulation = new Simulation({ seed: 1 })
    const members = ['1.invalid:9000', '2.invalid:9000', '3.invalid:9000']
    const machines = members.map((_, at) =>
      simulation.process(`${at}`, { host: `${at + 1}.invalid` }),
    )
    const start = (at: number, featureLevelMax: number, ports = machines[at]!.ports) => {
      const options = { listen: members[at]!, members, dataDirectory: '/data', partitionBits: 10 }
      return simulation.run(startNode({ ...options, featureLevelMax, ports }))
    }
    const nodes = [await start(0, FEATURE_LEVEL_MAX), await start(1, FEATURE_LEVEL_MAX)]
    await simulation.advance(5_000)
    // The others describe themselves at the higher level before it is restarted with the limit.
    await start(2, FEATURE_LEVEL_MAX)
    await simulation.advance(1_000)
    machines[2]!.kill()
    nodes.push(await start(2, FEATURE_LEVEL_MIN, machines[2]!.restart()))
    const maps = await simulation.run(Promise.all(nodes.map((node) => node.formed)))
    expect(maps.map(({ featureLevel }) => featureLevel)).toEqual(Array(3).fill(FEATURE_LEVEL_MIN))
    await simulation.run(Promise.all(nodes.map((node) => node.close())))
  })

  test('feature level: a member is limited, then down, then upgraded: it rises last', async () => {
    await withCluster({ nodes: 3, node: HELD }, async (cluster) => {
      const [first, , address] = cluster.contactPoints
      const client = await connectClient(cluster)
      const expectHeldBack = async (reason: string, text: string) => {
        await cluster.advance(RISE_MS)
        expect(await cluster.run(client.status(first))).toMatchObject({
          epoch: 1,
          featureLevel: FEATURE_LEVEL_MIN,
          featureLevelBlockers: [{ address, reason }],
        })
        expect(await failure(requireLevel(cluster))).toMatchObject({
          code: 'CASSIO_REFUSED',
          message: `feature level ${FEATURE_LEVEL_MAX} is needed for a feature, and the cluster has ${FEATURE_LEVEL_MIN}: ${address} ${text}`,
        })
      }
      await restart(cluster, [0, 1])
      await expectHeldBack('limited', 'runs an earlier version or has --feature-level-max')
      cluster.kill(2)
      await expectHeldBack('down', 'does not answer')
      // Nothing has been stored yet, so a node can still go back.
      await cluster.run(cluster.restart(1))

      await restart(cluster, [1, 2])
      await cluster.advance(RISE_MS + 10_000)
      expect(levels(cluster)).toEqual(Array(3).fill(FEATURE_LEVEL_MAX))
      // Only a client that is in use polls for the map.
      await cluster.run(client.get('k'))
      await cluster.advance(11_000)
      expect(client.clusterMap()).toMatchObject({ epoch: 2, featureLevel: FEATURE_LEVEL_MAX })
      await requireLevel(cluster)
      const refusal = await failure(cluster.run(cluster.restart(1)))
      expect([refusal.code, refusal.message]).toEqual([
        'CASSIO_CONFIG',
        `the data in /data has feature level ${FEATURE_LEVEL_MAX}, but featureLevelMax is ${FEATURE_LEVEL_MIN}`,
      ])
    })
  })

  test('feature level: the member that holds it back is removed: it rises', async () => {
    await withCluster({ nodes: 4, node: HELD }, async (cluster) => {
      await restart(cluster, [0, 1, 2])
      await cluster.run(cluster.remove(3))
      await cluster.advance(RISE_MS)
      expect(levels(cluster)).toEqual(Array(3).fill(FEATURE_LEVEL_MAX))
    })
  })

  deepTest(
    'feature level: a member cannot store it: it waits, and the leader says why',
    async () => {
      await withCluster({ nodes: 3, node: HELD }, async (cluster) => {
        await restart(cluster, [0, 1])
        await cluster.advance(RISE_MS)
        const full = cluster.node(0).leadsVoters ? 1 : 0
        const { disk } = cluster.machine(full)
        disk.faults.quotaBytes = 0
        await restart(cluster, [2])
        await cluster.advance(2 * RISE_MS)
        expect(levels(cluster)).toEqual(Array(3).fill(FEATURE_LEVEL_MIN))
        expect((await failure(requireLevel(cluster))).code).toBe('CASSIO_UNAVAILABLE')
        const lines = [0, 1, 2].flatMap((index) => cluster.machine(index).logLines())
        const warnings = lines.filter(({ event }) => event.includes('has not stored'))
        expect(warnings.map(({ fields }) => fields.peer)).toEqual([cluster.contactPoints[full]])
        disk.faults.clear()
        await cluster.advance(RISE_MS)
        expect(levels(cluster)).toEqual(Array(3).fill(FEATURE_LEVEL_MAX))
      })
    },
  )

  test('feature level: a node joins: refused below it, and bound by it afterwards', async () => {
    await withCluster({ nodes: 1, node: { partitionBits: 10 } }, async (cluster) => {
      expect(await failure(cluster.run(cluster.startNewcomer(HELD)))).toMatchObject({
        code: 'CASSIO_REFUSED',
        message: expect.stringContaining(
          `2.invalid:9000 supports only ${FEATURE_LEVEL_MIN}: upgrade it`,
        ),
      })
      await restart(cluster, [1])
      expect(levels(cluster)).toEqual([FEATURE_LEVEL_MAX, FEATURE_LEVEL_MAX])
      expect((await failure(cluster.run(cluster.restart(1, HELD)))).code).toBe('CASSIO_CONFIG')
    })
  })

  test('feature level: a member has lost map and manifest, and is limited: refused both ways', async () => {
    await withCluster({ nodes: 3, node: { partitionBits: 10 } }, async (cluster) => {
      const machine = cluster.machine(2)
      const identity = machine.disk.peek('/data/identity')
      cluster.kill(2)
      machine.disk.wipe()
      const { disk } = machine.restart()
      await cluster.run(async () => {
        await disk.makeDirectory('/data')
        const file = await disk.open('/data/identity', 'create')
        await file.append([identity]).then(() => file.close())
      })
      cluster.restart(2, HELD).catch(() => {})
      await cluster.advance(RISE_MS)
      const { causes } = cluster.node(2).notFormed()
      expect(causes.map(({ code }) => code)).toEqual(Array(2).fill('CASSIO_FOUNDING_MISMATCH'))
      expect(causes[0]!.message).toContain(
        `has feature level ${FEATURE_LEVEL_MAX}, and 3.invalid:9000 supports only ${FEATURE_LEVEL_MIN}`,
      )
      expect(cluster.node(0).sees(cluster.contactPoints)).toBe(false)
    })
  })
})
