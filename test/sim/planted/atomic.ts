import {
  CELL_STAMP_AT,
  momentOf,
  type StampText,
  serialRecordOf,
  stampText,
  WriteMode,
} from '@cassiopeia/protocol'
import { PeerLink } from '../../../packages/kv/src/base/transport/peer-link'
import { ReadRepairs } from '../../../packages/kv/src/replication/coordinator/read-repairs'
import { WriteCore, WriteStep } from '../../../packages/kv/src/replication/coordinator/write-core'
import { SerialReplica } from '../../../packages/kv/src/replication/paxos/acceptor/serial-replica'
import type { Task } from '../../../packages/kv/src/replication/paxos/operations/advance'
import {
  type LastCell,
  LastCells,
} from '../../../packages/kv/src/replication/paxos/proposer/last-cells'
import { Tally } from '../../../packages/kv/src/replication/paxos/proposer/phase'
import { SerialCoordinator } from '../../../packages/kv/src/replication/paxos/proposer/serial-coordinator'
import { SerialService } from '../../../packages/kv/src/replication/paxos/serial-service'
import {
  type Step,
  type StepSink,
  TAKEN,
} from '../../../packages/kv/src/replication/paxos/steps/step'
import { MovedPromises } from '../../../packages/kv/src/replication/repair/moved-promises'
import { LocalReplica } from '../../../packages/kv/src/replication/replica/local-replica'
import { PromiseLog } from '../../../packages/kv/src/replication/replica/promise-log'
import { type OpenPromise, Promises } from '../../../packages/kv/src/replication/replica/promises'
import { type PlantedBug, replace, replaceGetter } from './planted-bug'

const RULES = ['linearizable']
/** After so long a promise would be forgotten. */
const FORGOTTEN_MS = 5

function ofRound(stamp: StampText): StampText {
  return momentOf(stamp).padEnd(stamp.length, '0')
}

/** Bugs in what a majority decides on. */
export const ATOMIC_BUGS: readonly PlantedBug[] = [
  {
    // Seeds show it too seldom: a replica must restart between the two halves of a round.
    rig: 'tests',
    name: 'a promise is not kept over a restart',
    suites: ['packages/kv/test/replication/replica/promise-log'],
    plant: () => replace(PromiseLog, 'keep', () => async () => {}),
  },
  {
    // Seeds show it too seldom: the power must fail within one sync.
    rig: 'tests',
    name: 'a step is answered before its promise is durable',
    suites: ['packages/kv/test/replication/paxos/acceptor/serial-replica'],
    plant: () =>
      replace(SerialReplica, 'afterKept', () => (kept: Promise<void>, step: { onKept(): void }) => {
        kept.catch(() => {})
        step.onKept()
      }),
  },
  {
    // It only costs time.
    rig: 'tests',
    name: 'a silent replica keeps its place, and a spare one answers each step late',
    suites: ['packages/kv/test/replication/paxos/proposer/hedges'],
    tests: 'falls silent',
    plant: () => replaceGetter(PeerLink, 'unusualMs', () => () => 0),
  },
  {
    // Seeds show it too seldom: rounds of two nodes must meet, which the key's leader mostly
    // prevents, and the earlier one's accept must arrive late in the later round.
    rig: 'tests',
    name: 'a promise is lifted by time',
    suites: ['packages/kv/test/replication/paxos/acceptor/serial-replica'],
    plant: () =>
      replace(
        Promises,
        'add',
        (add) =>
          function (this: Promises, promise: OpenPromise) {
            for (const each of this.all()) {
              if (promise.madeMs - each.madeMs > FORGOTTEN_MS) this.lift(each)
            }
            add.call(this, promise)
          },
      ),
  },
  {
    // Seeds show it too seldom: it must fall between the two halves of a round.
    rig: 'tests',
    name: 'hints and repair ignore promises',
    suites: ['packages/kv/test/replication/paxos/promised'],
    plant: () =>
      replace(
        LocalReplica,
        'write',
        (write) =>
          function (this: { promises: Promises }, mode: WriteMode, ...rest: unknown[]) {
            const { promises } = this
            if (mode !== WriteMode.write) this.promises = new Promises()
            try {
              return write.call(this, mode, ...rest)
            } finally {
              this.promises = promises
            }
          },
      ),
  },
  {
    // A whole cluster shows it too seldom: clocks must differ by more than a move takes.
    rig: 'tests',
    name: 'promises stay behind when replicas change',
    suites: ['packages/kv/test/replication/paxos/moved-promises'],
    plant: () => replace(MovedPromises, 'handOver', () => async () => {}),
  },
  {
    // Seeds find it too seldom: after a move, another node must decide below the remembered ballot.
    rig: 'tests',
    name: 'promises stay behind, and a remembered ballot is used with other replicas',
    suites: ['packages/kv/test/replication/paxos/moved-promises'],
    tests: 'remembers a ballot',
    plant: () => {
      const back = replace(MovedPromises, 'handOver', () => async () => {})
      const undo = replace(
        LastCells,
        'take',
        (take) =>
          function (this: { cells: ReadonlyMap<string, LastCell> }, name: string) {
            return take.call(this, name, this.cells.get(name)?.version)
          },
      )
      return () => {
        undo()
        back()
      }
    },
  },
  {
    name: 'a refused condition settles nothing',
    kind: 'atomic',
    needs: [],
    seedsMax: 40,
    rules: RULES,
    plant: () =>
      replace(
        SerialReplica,
        'accept',
        (accept) =>
          function (this: SerialReplica, step: Step, hash: number, sink: StepSink, token: number) {
            const isChange =
              serialRecordOf(step.cell!, 0).changed === stampText(step.cell!, CELL_STAMP_AT)
            if (isChange) accept.call(this, step, hash, sink, token)
            else sink.onAnswer(token, TAKEN)
          },
      ),
  },
  {
    name: 'an operation has another name in each attempt',
    kind: 'atomic',
    needs: [],
    seedsMax: 20,
    rules: RULES,
    plant: () =>
      replace(
        SerialService,
        'run',
        (run) =>
          function (
            this: { newToken(): string },
            ...[key, operation, deadlineMs, name]: unknown[]
          ) {
            const renamed = name && { ...name, tokens: [this.newToken()], isRepeat: false }
            return run.call(this, key, operation, deadlineMs, renamed)
          },
      ),
  },
  {
    // A seed in ten shows it; the operations of many callers on few keys do at once.
    rig: 'tests',
    name: 'operations of one round share a stamp',
    suites: ['test/linearizable/worlds'],
    seedsFactor: 1,
    plant: () =>
      replace(
        SerialCoordinator,
        'run',
        (run) =>
          function (this: SerialCoordinator, ...[key, partition, task, deadlineMs]: unknown[]) {
            const operation = (task as Task).run
            const shared: Task['run'] = (keyState, stamp) =>
              operation({ ...keyState, changed: ofRound(keyState.changed) }, ofRound(stamp))
            return run.call(this, key, partition, { ...(task as Task), run: shared }, deadlineMs)
          },
      ),
  },
  {
    name: 'one replica is taken for a majority',
    kind: 'atomic',
    needs: [],
    seedsMax: 10,
    // A round asserts its majority before it does any harm.
    rules: [...RULES, 'invariant'],
    plant: () =>
      replaceGetter(
        Tally,
        'isReached',
        () =>
          function (this: { agreed: number }) {
            return this.agreed !== 0
          },
      ),
  },
  {
    // Seeds show it too seldom: an operation must have been done on the write meanwhile.
    rig: 'tests',
    name: 'a plain write that meets an atomic one is only stamped again',
    suites: ['packages/kv/test/replication/coordinator/write-core'],
    plant: () => replace(WriteCore, 'judgeConflict', () => () => WriteStep.restamp),
  },
  {
    // Seeds show it too seldom: three rounds must meet.
    rig: 'tests',
    name: 'a plain read settles what no majority has decided on',
    suites: ['packages/kv/test/node/atomic'],
    plant: () => replace(ReadRepairs, 'isContended', () => () => false),
  },
]
