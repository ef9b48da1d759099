import { NodeConnection } from '../../../packages/client/src/connection/node-connection'
import { Dispatcher } from '../../../packages/client/src/dispatch/dispatcher'
import { NodeCapacity } from '../../../packages/client/src/dispatch/node-capacity'
import { RequestGate } from '../../../packages/kv/src/replication/coordinator/admission/request-gate'
import { BusyReplicas } from '../../../packages/kv/src/replication/coordinator/busy-replicas'
import { Coordination } from '../../../packages/kv/src/replication/coordinator/coordination'
import { WriteCoordinator } from '../../../packages/kv/src/replication/coordinator/write-coordinator'
import { StepSender } from '../../../packages/kv/src/replication/paxos/steps/step-sender'
import { AtomicShare } from '../../../packages/kv/src/replication/replica/atomic-share'
import { all, type PlantedBug, replace, replaceGetter } from './planted-bug'

const STALL = { rig: 'tests', suites: ['test/sim/overload/stall'] } as const
const OVERLOAD = { rig: 'tests', suites: ['test/sim/overload/overload'] } as const
const BUSY = {
  rig: 'tests',
  suites: ['packages/kv/test/replication/coordinator/busy-replicas'],
} as const

/** Bugs that make a slow cluster do less than it can. */
export const OVERLOAD_BUGS: readonly PlantedBug[] = [
  {
    ...STALL,
    name: 'a write is repeated as soon as the time of its attempt is up',
    tests: 'processes stop',
    plant: () => replace(Dispatcher, 'givesUp', () => () => true),
  },
  {
    ...STALL,
    name: 'a write times out at its deadline although its replicas are only slow',
    tests: 'no write times out',
    plant: () =>
      replace(
        WriteCoordinator,
        'keepOverdue',
        () =>
          function (this: { failures: { timeOut(write: unknown): void } }, write: unknown) {
            this.failures.timeOut(write)
          },
      ),
  },
  {
    ...OVERLOAD,
    name: 'a node begins every request as soon as it arrives',
    tests: 'writes of the SDK at 2|Redis at 2|HTTP at 2|pipelines',
    plant: () => replaceGetter(RequestGate, 'isOpen', () => () => true),
  },
  {
    ...OVERLOAD,
    name: 'the SDK sends an overloaded node every call',
    tests: 'writes of the SDK at 10',
    plant: () => replace(NodeCapacity, 'isReached', () => () => false),
  },
  {
    ...STALL,
    name: 'a tick of the wheel starts a timer although `watch` has started one',
    tests: 'one timer ticks',
    plant: () => {
      let isWatching = false
      return all(
        replace(
          Coordination,
          'watch',
          (watch) =>
            function (this: Coordination, ...watched: unknown[]) {
              isWatching = true
              watch.apply(this, watched)
              isWatching = false
            },
        ),
        replace(
          Coordination,
          'arm',
          (arm) =>
            function (this: { timer: unknown }) {
              if (!isWatching) this.timer = undefined
              arm.call(this)
            },
        ),
      )
    },
  },
  {
    rig: 'tests',
    suites: ['packages/client/test/dispatch/writes'],
    name: 'the SDK takes a write for lost after one PONG',
    tests: 'answers a PING',
    plant: () =>
      all(
        replace(NodeConnection, 'catchUp', () => NodeConnection.prototype.ping),
        replace(
          NodeConnection,
          'onPong',
          (onPong) =>
            function (this: { caughtUpMs: number; pongedMs: number }, ...pong: unknown[]) {
              onPong.apply(this, pong)
              this.caughtUpMs = this.pongedMs
            },
        ),
      ),
  },
  {
    // Few seeds of an overloaded cluster leave one node with little but the others' writes.
    rig: 'tests',
    name: "a node's work as a replica permits no refusals",
    suites: ['packages/kv/test/replication/coordinator/admission/request-gate'],
    tests: 'works as a replica',
    plant: () => replace(RequestGate, 'countCells', () => () => undefined),
  },
  {
    ...BUSY,
    name: 'a write fails as soon as its replicas have no space',
    tests: 'all refuse',
    plant: () => replace(BusyReplicas, 'awaits', () => () => false),
  },
  {
    ...BUSY,
    name: 'a write is sent to busy replicas after its deadline',
    tests: 'the coordinator stops',
    plant: () =>
      replace(
        BusyReplicas,
        'resume',
        (resume) =>
          function (this: BusyReplicas, write: { core: { busy: number } }) {
            const { busy } = write.core
            resume.call(this, write)
            return busy
          },
      ),
  },
  {
    ...BUSY,
    name: 'large cells of rounds may fill the whole store',
    tests: 'beside GETSETs .* 1 nodes',
    seedsFactor: 1,
    plant: () => replace(AtomicShare, 'fits', () => () => true),
  },
  {
    rig: 'tests',
    suites: ['packages/kv/test/replication/paxos/steps/step-sender'],
    name: 'rounds send cells to a link that is full',
    tests: 'link is nearly full',
    plant: () =>
      replace(
        StepSender,
        'refusalOf',
        (refusalOf) =>
          function (this: StepSender, peer: unknown) {
            return refusalOf.call(this, peer, 0)
          },
      ),
  },
  {
    ...BUSY,
    name: 'a SET does not wait for a coordinator that is full',
    tests: 'beside writes of the SDK',
    plant: () => replace(Coordination, 'isFullFor', () => () => false),
  },
]
