import { LeaseHeartbeats } from '../../../packages/client/src/leases/lease-heartbeats'
import { FenceRules } from '../../../packages/server/src/services/leases/fence-rules'
import { KeySweeper } from '../../../packages/server/src/services/leases/key-sweeper'
import { LeaseExpiry } from '../../../packages/server/src/services/leases/lease-expiry'
import { LeaseLoader } from '../../../packages/server/src/services/leases/lease-loader'
import { LeaseStore } from '../../../packages/server/src/services/leases/lease-store'
import type { CheckerName } from './checkers'
import type { Plan } from './world'

export interface PlantedBug {
  /** @returns a function that removes the bug. */
  plant(): () => void
  readonly foundBy: CheckerName
  /** A short plan that shows it. */
  readonly plan: Partial<Plan>
}

/** Replaces a method. @returns a function that restores it. */
export function replace<Owner, Name extends keyof Owner>(
  owner: Owner,
  name: Name,
  method: Owner[Name],
): () => void {
  const before = owner[name]
  owner[name] = method
  return () => {
    owner[name] = before
  }
}

const { end } = FenceRules
const { onOwnHeartbeat } = LeaseExpiry.prototype

export const PLANTED_BUGS: Readonly<Record<string, PlantedBug>> = {
  'the keeper ignores its own beats': {
    plant: () =>
      replace(LeaseExpiry.prototype, 'onOwnHeartbeat', function (this: LeaseExpiry, nowMs) {
        onOwnHeartbeat.call(
          Object.assign(this, { ownHeartbeatMs: Number.POSITIVE_INFINITY }),
          nowMs,
        )
      }),
    foundBy: 'deleted in an outage',
    plan: {
      ttlsMs: [3_500, 4_500, 5_500, 6_500, 7_500],
      faults: [['pause everything, and resume the nodes first', 8_000, 2_000]],
    },
  },
  'the holder does not watch its own clock': {
    plant: () => replace(LeaseHeartbeats.prototype, 'check', () => {}),
    foundBy: 'ended while trusted',
    plan: { faults: [['cut a program off', 6_000, 0]] },
  },
  'keys are deleted without fence + 1': {
    plant: () => replace(FenceRules, 'afterEnd', (fence) => fence),
    foundBy: 'late write',
    plan: {},
  },
  'a key without a value gets no tombstone': {
    plant: () =>
      replace(FenceRules, 'end', (keyState, ...more) =>
        keyState.value === undefined ? { result: false } : end(keyState, ...more),
      ),
    foundBy: 'late write',
    plan: {},
  },
  'keys are deleted whatever their fence': {
    plant: () =>
      replace(FenceRules, 'end', (keyState, fence) => end({ ...keyState, fence }, fence)),
    foundBy: "another writer's key deleted",
    plan: {},
  },
  'there is no second delete': {
    plant: () => replace(KeySweeper.prototype, 'sweepAgain', async () => {}),
    foundBy: 'outlived its lease',
    plan: { faults: [['release during a write', 3_000, 0]] },
  },
  'keepers get no notice of a new run': {
    plant: () => replace(LeaseStore.prototype, 'notify', async () => {}),
    foundBy: 'outlived its lease',
    plan: { faults: [['release during a write', 3_000, 0]] },
  },
  'no keeper starts after a restart': {
    plant: () => replace(LeaseLoader.prototype, 'tick', () => {}),
    foundBy: 'outlived its lease',
    plan: { ending: 'kill all nodes' },
  },
}

export function planOf({ plan }: PlantedBug, seed = 1): Plan {
  return { seed, nodes: 3, ttlsMs: [2_000], faults: [], ...plan }
}
