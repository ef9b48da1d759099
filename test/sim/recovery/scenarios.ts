import type { Harm, Incident, Plan } from './plan'

const flip = (file: string): Harm => ({ kind: 'flip', file, which: 0, where: 0.5 })
const LOST_TABLE: Harm = { kind: 'delete', file: 'tables/', which: 0, where: 0 }
const LOST_LOG: Harm = { kind: 'delete', file: 'commit-log/', which: 0.99, where: 0 }
const BAD_SECTOR: Harm = { kind: 'sector', file: 'tables/', which: 0, where: 0.5 }
const SNAPSHOT: Harm = { kind: 'snapshot' }

/** Harms the first nodes at once, one for each harm. */
function atOnce(harms: readonly Harm[], more: Partial<Incident> = {}): Incident[] {
  return [{ after: 0, stop: 'close', victims: [...harms.entries()], ...more }]
}

function plan(incidents: Incident[], more: Partial<Plan> = {}): Plan {
  return { seed: 1, nodes: 3, factors: [3], antiEntropy: false, incidents, ...more }
}

/** Plans that have once gone wrong. */
export const SCENARIOS = {
  'two voters lose their state': plan(atOnce([flip('raft'), flip('raft')]), { seed: 2 }),
  'all voters lose their state': plan(atOnce([flip('raft'), flip('raft'), flip('raft')])),
  'an SSTable has a bad sector': plan(atOnce([BAD_SECTOR])),
  'the commit log is lost beside a keyspace with one replica': plan(
    atOnce([LOST_LOG], { absent: [2, 1] }),
    { factors: [3, 1] },
  ),
  'snapshots were taken during a change of voters': plan(atOnce([SNAPSHOT, SNAPSHOT, SNAPSHOT]), {
    nodes: 4,
    voters: { by: 'silence', meets: 'snapshots', delayMs: 50 },
  }),
  'the snapshots of all founders lack a later member': plan(atOnce([SNAPSHOT, SNAPSHOT]), {
    nodes: 2,
    factors: [2],
    voters: { by: 'add', meets: 'incident', delayMs: 900 },
  }),
  'two voters are put back to snapshots': plan(atOnce([SNAPSHOT, SNAPSHOT]), { seed: 2 }),
  'two replicas lose their manifests': plan(atOnce([flip('MANIFEST'), flip('MANIFEST')])),
  'two manifests are lost, and a third replica serves some keys': plan(
    atOnce([flip('MANIFEST'), flip('MANIFEST')]),
    { nodes: 4, factors: [2] },
  ),
  'the only copy has a damaged block': plan(atOnce([flip('tables/')]), { nodes: 1, factors: [1] }),
  'both replicas have lost an SSTable': plan(atOnce([LOST_TABLE, LOST_TABLE]), {
    nodes: 2,
    factors: [2],
  }),
} satisfies Record<string, Plan>

/** The cheap ones of those that no other test stages. The deep tests run all. */
export const GATE_SCENARIOS: readonly Plan[] = [
  SCENARIOS['the only copy has a damaged block'],
  SCENARIOS['the snapshots of all founders lack a later member'],
]
