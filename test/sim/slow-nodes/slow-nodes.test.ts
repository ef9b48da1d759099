import { chooseSeed, testSeeds } from '../../seed'
import { byTier, deepTest } from '../../tiers'
import { SLOW_NODE_BUGS } from '../planted/slow-nodes'
import { drawScene } from './draw-scene'
import { FAULTS, type FaultName } from './faults'
import { judge } from './judge'
import { play, type Scene } from './world'

/** A planted bug counts as missed after this many scenes that can show it. */
const SEARCHED_SCENES_MAX = 10

const brokenRules = async (scene: Scene) => judge(scene, await play(scene))

testSeeds('slow nodes: seeds: calls end in time', byTier(3, 20), async (seed) => {
  const scene = drawScene(seed)
  expect([scene, await brokenRules(scene)]).toEqual([scene, []])
})

const usual = { seed: chooseSeed(), nodes: 3, harmed: 'minority', perSecond: 50 } as const

test.each(Object.keys(FAULTS) as FaultName[])(
  'slow nodes: %s: the SDK does not feel it',
  async (fault) => {
    const callers = ['sdk', 'sdk scans'] as const
    expect(await brokenRules({ ...usual, fault, callers, faultMs: 4_000 })).toEqual([])
  },
)

test.each<[string, Pick<Scene, 'fault' | 'callers'> & Partial<Scene>]>([
  ['a distant leader', { fault: 'delay', callers: ['sdk atomic', 'sdk locks'] }],
  ['two of five are paused', { nodes: 5, fault: 'pause', callers: ['redis', 'cql'] }],
  [
    'a coordinator whose disk stalls',
    { harmed: 'coordinator', fault: 'stalling disk', callers: ['redis'], crowdPerSecond: 50 },
  ],
  [
    'ONE beside calls that cannot end',
    { harmed: 'all but one', fault: 'pause', callers: ['sdk at ONE'], crowdPerSecond: 2_000 },
  ],
  [
    'ONE beside calls that wait for stalled disks',
    {
      harmed: 'all but one',
      fault: 'stalling disk',
      callers: ['sdk at ONE'],
      crowdPerSecond: 2_000,
      seed: chooseSeed(218),
    },
  ],
  [
    'ONE beside its own comparisons',
    {
      harmed: 'all but one',
      fault: 'pause',
      callers: ['sdk at ONE'],
      perSecond: 500,
      node: { readRepairPercent: 100 },
    },
  ],
])('slow nodes: %s: calls end in time', async (_, scene) => {
  expect(await brokenRules({ ...usual, faultMs: 3_000, ...scene })).toEqual([])
})

deepTest.each(SLOW_NODE_BUGS)('slow nodes: planted: $name: is found', async ({ needs, plant }) => {
  const fits = (scene: Scene) =>
    Object.entries(needs).every(([name, value]) => scene[name as keyof Scene] === value)
  const scenes = Array.from({ length: 2_000 }, (_, i) => drawScene(i + 1)).filter(fits)
  const takeOut = plant()
  let found: Scene | undefined
  try {
    for (const scene of scenes.slice(0, SEARCHED_SCENES_MAX)) {
      if (found === undefined && (await brokenRules(scene)).length > 0) found = scene
    }
  } finally {
    takeOut()
  }
  expect(found).toBeDefined()
  expect(await brokenRules(found!)).toEqual([])
})
