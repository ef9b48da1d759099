import { KeyedRandom } from '@cassiopeia/env'
import type { Plan } from '../../plan'
import { type PlannedAmbush, type TableWorkloadName, withTables } from '../draw-tables'

/** `sums` filters by an index here, and the cells of `conditions` reach the stores another way. */
const WORKLOADS: readonly (readonly TableWorkloadName[])[] = [
  ...Array.from({ length: 6 }, () => ['indexes'] as const),
  ['indexes', 'sums'],
  ['indexes', 'conditions'],
]
const DAMAGE_SHARE = 0.3
/** A query costs as much as many plain reads, so all workers together make few calls. */
const CALL_GAP_MS = 35
const CHAOS_MS_MAX = 7_500
/** Postings multiply the size of a write. Smaller memtables would be flushed after every few. */
const MEMTABLE_BYTES_MIN = 16_384

/** A run with tables that have indexes and views, and with the faults of these. */
export function withIndexes(base: Plan): Plan {
  const random = new KeyedRandom(base.seed, 'plan:indexes')
  const pick = <T>(items: readonly T[]) => items[random.below(items.length)]!
  const plan = withTables(
    { ...base, chaosMs: Math.min(base.chaosMs, CHAOS_MS_MAX) },
    pick(WORKLOADS),
  )
  const vary = (ambush: PlannedAmbush): PlannedAmbush => {
    const how = pick([ambush.how, ambush.how, 'full', 'stalled'] as const)
    return ambush.step.startsWith('index-') ? { ...ambush, how } : ambush
  }
  const isDamaged = random.chance(DAMAGE_SHARE) && plan.mood !== 'calm'
  const drawMs = () => Math.round(random.between(0, plan.chaosMs))
  return {
    ...plan,
    mood: isDamaged && plan.mood === 'single' ? 'mixed' : plan.mood,
    kinds: isDamaged ? [...plan.kinds, 'indexDamage'] : plan.kinds,
    node: {
      ...plan.node,
      memtableBytes: Math.max(plan.node.memtableBytes, MEMTABLE_BYTES_MIN),
      hintBytesMax: pick([0, plan.node.hintBytesMax]),
    },
    workloads: { ...plan.workloads!, pauseMs: CALL_GAP_MS * plan.workloads!.workers },
    thresholds: {
      // An index with few changes is then cleaned every 7 s, and not once an hour.
      'indexes.pause-ms': 10,
      'indexes.build-bytes': pick([2_048, 131_072]),
      ...(random.chance(0.8) && { 'indexes.stride': 1 }),
      ...(random.chance(0.5) && { 'indexes.budget': pick([1, 2]) }),
      ...(random.chance(0.6) && { 'repair.whole-bytes': pick([1, 256]) }),
      ...(random.chance(0.25) && { 'indexes.term-bytes': pick([1, 2]) }),
      ...(random.chance(0.4) && { 'indexes.terms': 1 }),
    },
    tables: {
      ...plan.tables!,
      isEmptied: false,
      ambushes: plan.tables!.ambushes.map(vary),
      ...(isDamaged && { damagesAtMs: Array.from({ length: 1 + random.below(3) }, drawMs) }),
    },
  }
}
