import { ClockCheck } from '../../../packages/kv/src/base/clock/clock-check'
import type { ClockSlew } from '../../../packages/kv/src/base/clock/clock-slew'
import { ClockWatch } from '../../../packages/kv/src/base/clock/clock-watch'
import { HybridClock } from '../../../packages/kv/src/base/clock/hybrid-clock'
import { Stamper } from '../../../packages/kv/src/base/clock/stamper'
import { ClientSession } from '../../../packages/kv/src/protocols/native/client-session'
import { ReplicaService } from '../../../packages/kv/src/replication/replica/replica-service'
import { RespGateway } from '../../../packages/redis/src/resp-gateway'
import { all, around, LOST, type PlantedBug, replace } from './planted-bug'

/** Does what it did, and says nothing. */
function dropAnswer(original: (...args: unknown[]) => unknown) {
  return function (this: object, ...args: unknown[]): undefined {
    original.apply(this, args)
  }
}

/** Bugs in stamps and in deadlines. */
export const CLOCK_BUGS: readonly PlantedBug[] = [
  {
    name: 'a late heartbeat is taken for a slow clock',
    needs: ['longPause'],
    seedsMax: 60,
    rules: ['right-clock'],
    plant: () => replace(ClockWatch, 'isInDoubt', () => () => false),
  },
  {
    // None of 300 clusters with kills and skewed clocks loses a write by it, or repeats a stamp.
    rig: 'tests',
    name: 'the hybrid clock forgets at a restart what it has reserved',
    suites: ['packages/kv/test/base/clock/stamper'],
    tests: 'no stamp comes twice',
    plant: () =>
      all(
        replace(Stamper, 'persist', () => () => Promise.resolve()),
        // The store's own stamps would do for most.
        replace(HybridClock, 'raise', () => () => {}),
      ),
  },
  {
    name: 'the hybrid clock does not count within a millisecond',
    needs: [],
    seedsMax: 20,
    rules: [...LOST, 'stamps-rise', 'one-stamp', 'convergence'],
    plant: () =>
      replace(
        HybridClock,
        'next',
        (next) =>
          function (this: HybridClock, wallMs: number, target: Buffer, at: number) {
            const isIssued = next.call(this, wallMs, target, at)
            ;(this as unknown as { lastCounter: number }).lastCounter = -1
            return isIssued
          },
      ),
  },
  {
    // No clock of the simulation is as far ahead as nodes tolerate, ten seconds.
    rig: 'tests',
    name: 'stamps far ahead of the clock are accepted',
    suites: ['packages/kv/test/base/clock/hybrid-clock', 'packages/kv/test/node/wrong-clock'],
    plant: () => replace(HybridClock, 'isTooFarAhead', () => () => false),
  },
  {
    // Seeds seldom let two clocks jump just before an attempt is lost.
    rig: 'tests',
    name: 'stamps follow a jump that a single peer confirms',
    suites: ['packages/kv/test/node/clock-jump'],
    tests: 'a minority of 5',
    plant: () =>
      replace(
        Stamper,
        'onPeerClocks',
        (onPeerClocks) =>
          function (this: Stamper, ...report: Parameters<Stamper['onPeerClocks']>) {
            onPeerClocks.apply(this, report)
            ;(this as unknown as { slew: ClockSlew }).slew.skipTo(report[1].wallMs)
          },
      ),
  },
  {
    name: 'a node serves though its clock was never set',
    needs: ['unset'],
    seedsMax: 200,
    rules: ['expired-read', 'wrong-expiry'],
    plant: () => replace(ClockCheck, 'update', () => () => {}),
  },
  {
    name: 'a clock that was ahead is set right: its stamps stay ahead of the others',
    needs: ['jump'],
    seedsMax: 100,
    rules: ['liveness', 'convergence'],
    plant: () => replace(ClockWatch, 'observe', dropAnswer),
  },
  {
    // A cluster hides it: cutoffs follow the stamp time, which ignores a wall clock that is wrong.
    rig: 'tests',
    name: 'a node whose clock is ahead closes partitions to writes by it',
    suites: ['packages/kv/test/replication/repair/far-cutoff'],
    plant: () => replace(Stamper, 'mayClose', () => () => true),
  },
  {
    rig: 'tests',
    name: 'a write at ONE is stamped at the end of an outdated reservation',
    suites: ['packages/kv/test/replication/coordinator/outdated-stamps'],
    tests: 'its node lacks an earlier write',
    plant: () => replace(Stamper, 'reaches', () => () => true),
  },
  {
    name: 'requests are executed after their deadline when a stopped node goes on',
    needs: ['pause'],
    seedsMax: 400,
    rules: [...LOST, 'done-late', 'stamps-rise'],
    plant: () => {
      const timeless = (name: string) => (original: (...args: unknown[]) => unknown) =>
        function (this: object, ...args: unknown[]) {
          const own = this as unknown as Record<string, object>
          const time = own[name]!
          own[name] = Object.create(time, {
            nowMs: name === 'time' ? { value: 0 } : { value: () => 0 },
          })
          try {
            return original.apply(this, args)
          } finally {
            own[name] = time
          }
        }
      return all(
        replace(ReplicaService, 'refusalOf', timeless('time')),
        replace(ClientSession, 'mayBegin', timeless('node')),
      )
    },
  },
  {
    // Seeds seldom let several claims of one key wait for longer than their time to live.
    rig: 'tests',
    name: 'a time to live begins when its command arrives',
    suites: ['test/sim/scenarios/waiting-claims'],
    plant: around(RespGateway, 'planContextWith', (_, original, unit) => {
      const context = original(unit)
      return { ...context, clock: { wallMs: () => context.wallMs } }
    }),
  },
]
