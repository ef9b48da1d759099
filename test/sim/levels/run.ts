import { KeyedRandom } from '@cassiopeia/env'
import {
  type ClusterMap,
  ConsistencyLevel,
  FEATURE_LEVEL_MAX,
  FEATURE_LEVEL_MIN,
  onBrokenInvariant,
} from '@cassiopeia/protocol'
import { startCluster } from '@cassiopeia/server'
import { LevelCore } from '../../../packages/kv/src/cluster/topology/feature-level-core'
import { Membership } from '../../../packages/kv/src/cluster/topology/membership'
import { all, replace } from '../planted/planted-bug'
import { LevelCheckers } from './checkers'
import { FAULTS, loseVoters } from './faults'
import { LATER, LevelWorld, MOMENTS } from './world'

/**
 * One seeded upgrade of a cluster from the previous release's level, node by node. The two steps
 * that raise the level take milliseconds, which faults at random times would miss. So the seed aims
 * each of its faults at one of the `MOMENTS`. Afterwards the level must rise on all nodes.
 */

/** The share of runs in which most voters are lost for good. */
const RECOVERY_SHARE = 0.25
/** The share of the other runs in which a manifest is slow. */
const SLOW_SHARE = 0.7
const FAULTS_MAX = 4
/** A fault whose moment has not come by then is left out. */
const MOMENT_WAIT_MS = 20_000
/** Without faults the level rises within this time, an election included. */
const RISE_MS = 30_000
const SLOW_MANIFEST_MS = 1_500
const USE_EVERY_MS = 200

export async function runLevelWorld(seed: number): Promise<LevelWorld> {
  const random = new KeyedRandom(seed, 'level world')
  const earlier = { featureLevelMax: FEATURE_LEVEL_MIN }
  const cluster = await startCluster({
    nodes: 3 + random.below(3),
    simulated: true,
    seed: `level ${seed}`,
    node: { partitionBits: 10, ...earlier },
    tuning: random.chance(0.5) ? 'drawn' : undefined,
  })
  const world = new LevelWorld(cluster, random, earlier)
  world.latest = await cluster.node(0).formed
  const checkers = new LevelCheckers(world)
  const stop = all(
    onBrokenInvariant(({ message }) => world.violate('invariant', message)),
    checkers.watch(),
    noticeMoments(world),
  )
  try {
    await cluster.run(() => live(world, checkers), 600_000)
    await cluster.close()
  } finally {
    stop()
  }
  for (const { message } of cluster.fatalErrors) {
    // Only a node that joins may stop: when it is refused, or finds its disk full.
    if (!/supports only \d|ENOSPC/.test(message)) world.violate('fatal', message)
  }
  return world
}

async function live(world: LevelWorld, checkers: LevelCheckers): Promise<void> {
  let isOver = false
  const use = async (): Promise<void> => {
    for (; !isOver; await world.sleep(USE_EVERY_MS)) checkers.useFeature()
  }
  void use()
  const last = await upgradeAllButOne(world, checkers)
  const faults = drawFaults(world)
  await world.start(last, LATER)
  world.reach('upgraded')
  await faults
  await checkRises(world)
  isOver = true
  await checkWritten(world, checkers.written)
}

/** @returns the node that still runs the earlier program. It may be down. */
async function upgradeAllButOne(world: LevelWorld, checkers: LevelCheckers): Promise<number> {
  const last = world.pick(world.nodes)
  for (const index of world.nodes.filter((each) => each !== last)) await world.start(index, LATER)
  if (world.random.chance(0.5)) world.cluster.kill(last)
  // A leader is elected meanwhile, and must leave the level alone.
  await world.sleep(4_000, 7_000)
  checkers.checkHeldBack(last)
  return last
}

function drawFaults(world: LevelWorld): Promise<unknown> {
  const { random } = world
  const aim = async (): Promise<void> => {
    await Promise.race([world.next(world.pick(MOMENTS)), world.sleep(MOMENT_WAIT_MS)])
    await world.sleep(0, world.pick([0, 2, 20, 500]))
  }
  if (random.chance(RECOVERY_SHARE)) return loseVoters(world, aim())
  // A slow member keeps the attempt open, so that a join can be committed between its steps.
  if (random.chance(SLOW_SHARE)) world.slow.add(world.pick(world.nodes))
  const faults = Array.from({ length: 1 + random.below(FAULTS_MAX) }, () => world.pick(FAULTS))
  return Promise.all(faults.map((fault) => aim().then(() => fault(world))))
}

async function checkRises(world: LevelWorld): Promise<void> {
  const { cluster } = world
  world.note('all faults are over')
  for (const index of world.nodes) if (!cluster.isRunning(index)) await world.start(index, LATER)
  const lacksLevel = (index: number) =>
    !cluster.isRunning(index) || cluster.node(index).featureLevel < FEATURE_LEVEL_MAX
  if (await world.until(() => !world.nodes.some(lacksLevel), RISE_MS)) return
  world.violate('level-rises', `not on the nodes ${world.nodes.filter(lacksLevel)}`)
}

async function checkWritten(world: LevelWorld, keys: readonly Buffer[]): Promise<void> {
  // Lost nodes take data with them.
  if (world.lost.size > 0 || world.violations.length > 0) return
  await world.sleep(3_000)
  const { keyService } = world.cluster.node(0).context
  const values = await Promise.all(keys.map((key) => keyService.read(key, ConsistencyLevel.QUORUM)))
  const lost = keys.filter((_, at) => values[at] === undefined)
  if (lost.length > 0) world.violate('acknowledged-write-lost', lost.join())
}

/** Reports the moments, and delays maps and manifests. @returns a function that ends this. */
function noticeMoments(world: LevelWorld): () => void {
  const indexOf = (membership: Membership) => world.indexOf(Reflect.get(membership, 'own'))
  const after = (method: string, moment: 'asked' | 'confirmed') =>
    replace(
      LevelCore,
      method,
      (step) =>
        function (this: LevelCore, ...given) {
          const result = step.apply(this, given)
          if (result !== undefined) world.reach(moment)
          return result
        },
    )
  return all(
    after('begin', 'asked'),
    after('onAnswer', 'confirmed'),
    replace(
      Membership,
      'storeLevel',
      (store) =>
        async function (this: Membership, level: number) {
          const index = indexOf(this)
          const isRise = level > world.earlier.featureLevelMax
          if (isRise && world.slow.has(index)) {
            const { timers } = world.cluster.machine(index).ports
            await new Promise<void>((resolve) => timers.after(SLOW_MANIFEST_MS, resolve))
          }
          await store.call(this, level)
          if (isRise) world.reach('stored')
        },
    ),
    replace(
      Membership,
      'offer',
      (offer) =>
        function (this: Membership, map: ClusterMap) {
          if (this.view === undefined || !world.late.has(indexOf(this))) offer.call(this, map)
        },
    ),
  )
}
