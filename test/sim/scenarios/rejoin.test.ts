import type { SimProcess } from '@cassiopeia/env'
import { parseNodeOptions } from '../../../packages/kv/src/base/common/options'
import { eraseIfLeft } from '../../../packages/kv/src/node/rejoin'
import { seeds } from '../../seed'
import { deepTest } from '../../tiers'
import { Pods } from './pods'

const [SEED] = seeds(1) as [number]
const FOREIGN = ['/data/audit.log', '/data/identity.pem', '/data/lost+found/1']

function filesOf({ disk }: SimProcess): Map<string, Buffer> {
  const paths = disk.paths().filter((path) => !path.endsWith('LOCK'))
  return new Map(paths.map((path) => [path, disk.peek(path)]))
}

async function untilRejoined(pods: Pods, index: number, old: string): Promise<void> {
  await pods.until(() => pods.isReady(index) && pods.idOf(index) !== old)
}

describe(`rejoin (seed ${SEED})`, () => {
  deepTest(
    'pods are drained, a founder among them: they join as new nodes, and can be added',
    async () => {
      const drained = [2, 4]
      const pods = await Pods.install(SEED, 3 + drained.length)
      const olds = drained.map((index) => pods.idOf(index))
      await pods.change({ drain: olds })
      for (const [at, index] of drained.entries()) await untilRejoined(pods, index, olds[at]!)
      await pods.change({ add: [pods.idOf(2)] })
      await pods.untilMoved()
      expect([pods.clusterIds.size, await pods.lostKeys()]).toEqual([1, []])
    },
  )

  deepTest(
    'a pod was removed as dead: it keeps its data until its replicas are rebuilt',
    async () => {
      // Five voters keep a leader while two are away.
      const pods = await Pods.install(SEED, 5)
      const old = pods.idOf(3)
      const identity = () => pods.machines[3]!.disk.peek('/data/identity').includes(old)
      pods.kill(3)
      await pods.change({ remove: [old] })
      pods.kill(2)
      pods.start(3)
      await pods.simulation.advance(10_000)
      expect(identity()).toBe(true)
      const reasons = pods.machines[3]!.logLines().map(({ fields }) => fields.reason)
      expect(reasons).toContain('the cluster has not rebuilt the replicas of this node yet')
      pods.start(2)
      await untilRejoined(pods, 3, old)
      expect([identity(), await pods.lostKeys()]).toEqual([false, []])
    },
  )

  deepTest('a pod was removed with an accepted loss: it keeps its data, and says why', async () => {
    const pods = await Pods.install(SEED, 5)
    const remove = [3, 4].map((index) => pods.idOf(index))
    for (const index of [3, 4]) pods.kill(index)
    await pods.change({ remove, acceptLoss: true })
    await pods.untilMoved()
    pods.restartsLeavers = false
    pods.start(3)
    await pods.simulation.advance(3_000)
    const before = filesOf(pods.machines[3]!)
    pods.start(3)
    await pods.until(() => pods.failures[3] !== undefined)
    expect(pods.failures[3]).toMatchObject({
      code: 'CASSIO_REFUSED',
      message: expect.stringMatching(/may hold the only copy of writes in \d+ of 1024 partitions/),
    })
    expect(filesOf(pods.machines[3]!)).toEqual(before)
  })

  deepTest(
    'the power fails at each step: the old node or none remains, and foreign files stay',
    async () => {
      const pods = await Pods.install(SEED, 4)
      const { simulation, addresses } = pods
      const machine = pods.machines[3]!
      const { disk } = machine
      const old = pods.idOf(3)
      pods.restartsLeavers = false
      await pods.change({ drain: [old] })
      await pods.until(() => pods.nodes[3] === undefined)
      for (const path of [...FOREIGN, `/data/hints/${pods.idOf(1)}/1`])
        disk.put(path, Buffer.from('x'))
      const left = filesOf(machine)
      const options = {
        listen: addresses[3]!,
        join: addresses,
        rejoin: true,
        dataDirectory: '/data',
      }
      const erase = () => eraseIfLeft(parseNodeOptions(options), machine.restart(), undefined)
      const erased = [...FOREIGN, '/data/known-cluster', '/data/spare'].sort()

      let steps = 0
      for (let isDone = false; !isDone; steps += 1) {
        pods.kill(3)
        disk.wipe()
        for (const [path, bytes] of left) disk.put(path, bytes)
        disk.powerCut(simulation.random('copy'), 'keep')
        const lastCall = disk.ioCalls + steps
        void erase().then(() => {
          isDone = true
        })
        await pods.until(() => isDone || disk.ioCalls > lastCall)
        machine.powerCut('mixed')
        const data = [...filesOf(machine).keys()].filter((path) => !erased.includes(path))
        if (!disk.has('/data/identity'))
          expect(data.filter((path) => path !== '/data/left')).toEqual([])
        await simulation.run(erase())
        expect([steps, [...filesOf(machine).keys()].sort()]).toEqual([steps, erased])
      }
      expect(steps).toBeGreaterThan(30)

      // A record that outlives its node must not delete the data of the next one.
      pods.start(3)
      await untilRejoined(pods, 3, old)
      const next = pods.idOf(3)
      pods.kill(3)
      disk.put('/data/left', left.get('/data/left')!)
      pods.start(3)
      await pods.until(() => pods.isReady(3))
      expect([pods.idOf(3), disk.has('/data/left')]).toEqual([next, false])
    },
  )
})
