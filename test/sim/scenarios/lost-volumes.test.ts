import { seeds } from '../../seed'
import { deepTest } from '../../tiers'
import { Pods } from './pods'

const [SEED] = seeds(1) as [number]
const FOUNDERS = [0, 1, 2]

/** Waits until the pods have joined again. They must not be ready. */
async function untilJoined(pods: Pods, indexes: readonly number[]): Promise<void> {
  await pods.until(() => indexes.every((index) => pods.isMember(index)))
  await pods.simulation.advance(2_000)
  for (const index of indexes) expect(pods.unreadiness(index)).toMatch('has to replace the former')
}

/** Waits until the pods are ready, and checks that each has all its partitions by then. */
async function untilRefilled(pods: Pods, indexes: readonly number[]): Promise<void> {
  const waiting = new Set(indexes)
  const counts: number[] = []
  const heldBy = (index: number) => {
    const view = pods.nodes[index]!.coordinator.shared.view!
    const rows = Array.from({ length: 1_024 }, (_, partition) => view.rowOf(partition))
    return rows.filter(({ holders }) => holders.includes(view.ownIndex)).length
  }
  await pods.until(() => {
    for (const index of waiting) {
      if (pods.isReady(index) && waiting.delete(index)) counts[index] = heldBy(index)
    }
    return waiting.size === 0
  })
  await pods.untilMoved()
  expect(indexes.map((index) => counts[index])).toEqual(indexes.map(heldBy))
}

describe(`lost volumes (seed ${SEED})`, () => {
  test.each([
    ['the options of a founder', {}],
    ['only --join', { members: undefined, rejoin: false }],
  ])('one of three, with %s: it joins, and is ready once it has its data', async (_, options) => {
    const pods = await Pods.install(SEED, 3)
    const old = pods.idOf(1)
    pods.loseVolume(1)
    pods.start(1, options)
    await untilJoined(pods, [1])
    await pods.change({ replace: [{ old, by: pods.idOf(1) }] })
    await untilRefilled(pods, [1])
    expect([pods.clusterIds.size, await pods.lostKeys()]).toEqual([1, []])
  })

  deepTest(
    'two of five: the loss must be accepted, and no pod is ready before it has its data',
    async () => {
      const pods = await Pods.install(SEED, 5)
      const olds = [0, 1].map((index) => pods.idOf(index))
      for (const index of [0, 1]) pods.loseVolume(index)
      for (const index of [0, 1]) pods.start(index)
      await untilJoined(pods, [0, 1])
      const replace = olds.map((old, index) => ({ old, by: pods.idOf(index) }))
      await expect(pods.change({ replace })).rejects.toThrow('--accept-loss')
      await pods.change({ replace, acceptLoss: true })
      await untilRefilled(pods, [0, 1])
      expect([pods.clusterIds.size, await pods.lostKeys()]).toEqual([1, []])
    },
  )

  deepTest(
    'three founders of five: no second cluster under partitions and restarts, and --recover refills them',
    async () => {
      const pods = await Pods.install(SEED, 5)
      const { simulation } = pods
      for (const index of FOUNDERS) pods.loseVolume(index)
      // One founder sees the cluster for a moment. The others start late, and never do.
      pods.start(0)
      await simulation.advance(4_000)
      simulation.partition([
        ['pod-0', 'pod-1', 'pod-2'],
        ['pod-3', 'pod-4'],
      ])
      for (const index of [1, 2]) pods.start(index)
      await simulation.advance(15_000)
      pods.machines[0]!.powerCut()
      for (const index of FOUNDERS) pods.start(index)
      await simulation.advance(15_000)
      expect([pods.clusterIds.size, FOUNDERS.some((index) => pods.isReady(index))]).toEqual([
        1,
        false,
      ])

      simulation.heal()
      pods.start(3, { recover: true })
      await untilJoined(pods, FOUNDERS)
      await pods.change({ add: FOUNDERS.map((index) => pods.idOf(index)), acceptLoss: true })
      await untilRefilled(pods, FOUNDERS)
      expect(pods.clusterIds.size).toBe(1)
    },
  )
})
