import { Admission } from '../../../packages/client/src/dispatch/admission'
import { CallQueue } from '../../../packages/client/src/dispatch/order/call-queue'
import { DeferredCalls } from '../../../packages/client/src/dispatch/order/deferred-calls'
import { KeyOrder } from '../../../packages/client/src/dispatch/order/key-order'
import { LoneCalls } from '../../../packages/client/src/dispatch/order/lone-calls'
import { around, type PlantedBug, replace } from './planted-bug'

const SCENARIO = { rig: 'tests', suites: ['test/sim/scenarios/call-order'] } as const
const PROGRAMS = { kind: 'programs', needs: [], rules: ['call-order'] } as const

/** Bugs in the order of one client's calls, and in what they wait for. */
export const CALL_ORDER_BUGS: readonly PlantedBug[] = [
  {
    ...SCENARIO,
    name: 'order: a call does not wait for earlier writes of its key',
    tests: 'all kinds',
    plant: () => replace(KeyOrder, 'enter', () => () => true),
  },
  {
    ...SCENARIO,
    name: 'order: a write does not wait for one with an unknown outcome',
    tests: 'stalled node',
    plant: () => replace(KeyOrder, 'noteUnknown', () => () => false),
  },
  {
    ...SCENARIO,
    name: 'order: a write does not wait for the shared commit of an aborted transaction',
    tests: 'shared commit',
    plant: around(KeyOrder, 'noteUnknown', (_, note, call) => !call.signal && note(call)),
  },
  {
    ...SCENARIO,
    name: 'order: a call overtakes those that a batch has not begun',
    tests: 'long batch',
    plant: () => replace(DeferredCalls, 'beginBefore', () => () => {}),
  },
  {
    ...PROGRAMS,
    name: 'order: a write does not wait for a read that was alone on its key',
    seedsMax: 40,
    plant: around(LoneCalls, 'addRead', (self, add, read) => add(read) && !self.delete(read)),
  },
  {
    ...PROGRAMS,
    name: 'order: a call does not wait for calls with another need',
    seedsMax: 80,
    plant: () => replace(CallQueue, 'isGated', () => () => false),
  },
  {
    name: 'order: a call waits without a limit for calls with another need',
    rig: 'tests',
    suites: ['test/sim/slow-nodes/queues'],
    plant: around(CallQueue, 'add', (_, add, entry, calledMs) => add(entry, calledMs + 60_000)),
  },
  {
    ...SCENARIO,
    name: 'order: a claim lasts as long as its transaction',
    tests: 'commits are stuck',
    plant: () => replace(CallQueue, 'endClaims', () => () => {}),
  },
  {
    name: 'order: a read that awaits a dead replica keeps its window full',
    rig: 'tests',
    suites: ['test/sim/slow-nodes/transfers'],
    tests: '48',
    plant: () => replace(Admission, 'onSlowRead', () => () => {}),
  },
]
