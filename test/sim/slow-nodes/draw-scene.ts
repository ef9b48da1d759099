import { KeyedRandom } from '@cassiopeia/env'
import { CALLERS, type CallerName } from './callers'
import { FAULTS, type FaultName } from './faults'
import type { Scene } from './world'

const ALL_CALLERS = Object.keys(CALLERS) as CallerName[]
const AT_ONE = ALL_CALLERS.filter((name) => name.endsWith('at ONE'))

export function drawScene(seed: number): Scene {
  const random = new KeyedRandom(seed, 'slow nodes')
  const pick = <Item>(items: readonly Item[]) => items[Math.floor(random.unit() * items.length)]!
  const base = {
    seed,
    nodes: pick([3, 5] as const),
    perSecond: pick([50, 100, 200]),
    faultMs: 7_000,
  }
  const harmed = pick(['minority', 'minority', 'minority', 'all but one', 'coordinator'] as const)
  if (harmed === 'coordinator') {
    const fault = pick(['slow disk', 'stalling disk', 'full disk'] as const)
    const callers = [pick(['redis', 'redis at ONE', 'http at ONE'] as const)]
    return { ...base, harmed, fault, callers, crowdPerSecond: 50 }
  }
  if (harmed === 'all but one') {
    const fault = pick(['pause', 'one-way loss', 'stalling disk', 'full disk'] as const)
    const beside = pick([
      { perSecond: 100, crowdPerSecond: 2_000 },
      { perSecond: 500, node: { readRepairPercent: 100 } },
    ])
    return { ...base, ...beside, harmed, fault, callers: [pick(AT_ONE)], faultMs: 3_000 }
  }
  const callers = new Set([pick(['sdk', ...ALL_CALLERS] as const), pick(ALL_CALLERS)])
  return { ...base, harmed, fault: pick(Object.keys(FAULTS) as FaultName[]), callers: [...callers] }
}
