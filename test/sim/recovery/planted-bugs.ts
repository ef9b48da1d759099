import { NodeHealth } from '../../../packages/kv/src/cluster/health/node-health'
import { DirectoryCheck } from '../../../packages/kv/src/node/directory-check'
import { SelfRepair } from '../../../packages/kv/src/node/self-repair'
import { around } from '../planted/planted-bug'
import type { Plan } from './plan'
import type { Rule } from './report'
import { SCENARIOS } from './scenarios'

interface RecoveryBug {
  readonly name: string
  readonly rule: Rule
  readonly plan: Plan
  plant(): () => void
}

const TWO_MANIFESTS = SCENARIOS['two replicas lose their manifests']

export const PLANTED_BUGS: readonly RecoveryBug[] = [
  {
    name: 'an accepted loss of one keyspace covers all',
    rule: 'old-value',
    plan: SCENARIOS['the commit log is lost beside a keyspace with one replica'],
    plant: around(SelfRepair, 'begin', (repair, begin, view) => {
      begin(view)
      repair.left = []
    }),
  },
  {
    name: 'the status has no problems',
    rule: 'silent',
    plan: TWO_MANIFESTS,
    plant: around(NodeHealth, 'problems', () => []),
  },
  {
    name: 'a start ignores accept-damage',
    rule: 'circle',
    plan: TWO_MANIFESTS,
    plant: around(DirectoryCheck, 'recover', (check, recover, ...args) => {
      check.isAccepted = false
      return recover(...args)
    }),
  },
  {
    name: 'accept-damage makes a start fail',
    rule: 'serves-less',
    plan: SCENARIOS['two manifests are lost, and a third replica serves some keys'],
    plant: around(DirectoryCheck, 'finish', (check, finish, ...args) =>
      check.isAccepted ? Promise.reject(new Error('planted')) : finish(...args),
    ),
  },
]
