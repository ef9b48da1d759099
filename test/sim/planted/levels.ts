import {
  type ClusterMap,
  FEATURE_LEVEL_MAX,
  featureLevelOf,
  type MapChange,
  MessageType,
  ReplicaOutcome,
} from '@cassiopeia/protocol'
import { LevelRaiser } from '../../../packages/kv/src/cluster/members/feature-level-raiser'
import type { ClusterView } from '../../../packages/kv/src/cluster/topology/cluster-view'
import {
  type Announced,
  LevelCore,
} from '../../../packages/kv/src/cluster/topology/feature-level-core'
import { ReplicaService } from '../../../packages/kv/src/replication/replica/replica-service'
import { FEATURE_PREFIX } from '../levels/world'
import { all, type PlantedBug, replace } from './planted-bug'

export interface LevelBug {
  readonly name: string
  /** The rule of `test/sim/levels` that it breaks. */
  readonly rule: string
  /** The seed to try first, because it is known to show the bug. Default 1. */
  readonly likelySeed?: number
  plant(): () => void
}

function countAllAsConfirmed(): () => void {
  return replace(
    LevelRaiser,
    'propose',
    (propose) =>
      function (this: LevelRaiser, change: MapChange) {
        const { members } = Reflect.get(this, 'parts').membership.changes.authority.map
        const everyone = members.map(({ id }: { id: string }) => id)
        return propose.call(this, change, everyone)
      },
  )
}

/** Bugs in raising and using the feature level. */
export const LEVEL_WORLD_BUGS: readonly LevelBug[] = [
  {
    name: 'a member that is down is not asked',
    rule: 'manifests-first',
    likelySeed: 2,
    plant: () =>
      all(
        replace(
          LevelCore,
          'begin',
          (begin) =>
            function (this: LevelCore, map: ClusterMap, announced: Announced) {
              const members = map.members.filter(({ id }) => announced(id) !== undefined)
              return begin.call(this, { ...map, members }, announced)
            },
        ),
        countAllAsConfirmed(),
      ),
  },
  {
    name: 'the map changes before the manifests',
    rule: 'manifests-first',
    plant: () => replace(LevelRaiser, 'ask', () => async (_id: string, level: number) => level),
  },
  {
    name: 'a node refuses a feature because its own map is old',
    rule: 'feature-refused',
    plant: () =>
      replace(
        ReplicaService,
        'onWriteRequest',
        (onWriteRequest) =>
          function (this: ReplicaService, link, buffer: Buffer, from, to) {
            const view: ClusterView | undefined = Reflect.get(this, 'view')
            const isFeature = buffer.subarray(from, to).includes(FEATURE_PREFIX)
            if (
              !isFeature ||
              view === undefined ||
              featureLevelOf(view.map) === FEATURE_LEVEL_MAX
            ) {
              return onWriteRequest.call(this, link, buffer, from, to)
            }
            const answer = [link, MessageType.WRITE_ACK, buffer, from, to, ReplicaOutcome.invalid]
            return Reflect.get(this, 'refuse').apply(this, answer)
          },
      ),
  },
  {
    name: 'a join between the two steps is ignored',
    rule: 'manifests-first',
    likelySeed: 6,
    plant: countAllAsConfirmed,
  },
  {
    name: 'recover takes the level from its own map',
    rule: 'level-falls',
    likelySeed: 7,
    plant: () =>
      replace(
        LevelRaiser,
        'levelToRecover',
        () =>
          async ({ map }: ClusterView) =>
            featureLevelOf(map),
      ),
  },
]

/** The same for `npm run simulate:sensitivity`. */
export const LEVEL_BUGS: readonly PlantedBug[] = LEVEL_WORLD_BUGS.map(({ name, plant }) => ({
  name: `level: ${name}`,
  plant,
  rig: 'tests',
  suites: ['test/sim/levels/levels'],
  tests: 'seeds',
  seedsFactor: 5,
}))
