import { ConnectionPool } from '../../../packages/client/src/connection/connection-pool'
import { AttemptMarks } from '../../../packages/client/src/dispatch/attempt-marks'
import { Coordination } from '../../../packages/kv/src/replication/coordinator/coordination'
import { Coordinator } from '../../../packages/kv/src/replication/coordinator/coordinator'
import type { WriteOperation } from '../../../packages/kv/src/replication/coordinator/operation'
import { WriteCoordinator } from '../../../packages/kv/src/replication/coordinator/write-coordinator'
import { WriteCore, WriteStep } from '../../../packages/kv/src/replication/coordinator/write-core'
import { WriteFailures } from '../../../packages/kv/src/replication/coordinator/write-failures'
import { Lineage } from '../../../packages/kv/src/replication/paxos/proposer/lineage'
import { SerialService } from '../../../packages/kv/src/replication/paxos/serial-service'
import {
  crc32,
  FRAME_HEADER_BYTES,
  FrameReader,
  NEVER,
  ReplicaOutcome,
  type RowQuorum,
} from '../../../packages/protocol/src'
import { all, around, LOST, type PlantedBug, replace } from './planted-bug'
import { withOneLess } from './quorums'

/** Bugs on the way of a write, from the client to its acknowledgement. */
export const WRITE_BUGS: readonly PlantedBug[] = [
  {
    name: 'a set in doubt runs again',
    rig: 'tests',
    suites: ['test/sim/scenarios/repeated-set'],
    tests: 'has set the key',
    plant: around(SerialService, 'run', (_, run, key, operation, deadlineMs, options) =>
      run(key, operation, deadlineMs, options?.written ? { ...options, isRepeat: false } : options),
    ),
  },
  {
    name: 'a set in doubt counts as overwritten by a write before its call',
    rig: 'tests',
    suites: ['test/sim/scenarios/repeated-set'],
    tests: 'never arrives',
    plant: around(SerialService, 'run', (_, run, key, operation, deadlineMs, options) =>
      run(key, operation, deadlineMs, { ...options, freshFrom: NEVER }),
    ),
  },
  {
    name: "a retry's name ignores the client's previous write",
    rig: 'tests',
    suites: ['test/sim/scenarios/writes-under-faults'],
    tests: 'lone writer: a node is paused',
    plant: around(AttemptMarks, 'onAnswer', () => {}),
  },
  {
    name: 'writes check no stamps while a replica is dead',
    rig: 'tests',
    suites: ['test/sim/scenarios/writes-under-faults'],
    tests: 'has been dead',
    plant: around(WriteCoordinator, 'checkAndSend', (self, _, write) => self.stampAndSend(write)),
  },
  {
    name: 'a write is acknowledged one replica early',
    needs: [],
    seedsMax: 40,
    rules: [...LOST, 'stamps-rise'],
    plant: () =>
      replace(
        WriteCore,
        'begin',
        (begin) =>
          function (this: WriteCore, replicas: number, quorum: RowQuorum, ...rest: unknown[]) {
            begin.call(this, replicas, withOneLess(quorum), ...rest)
          },
      ),
  },
  {
    name: 'an acknowledgement that comes twice counts twice',
    needs: ['duplicate'],
    seedsMax: 200,
    rules: [...LOST, 'stamps-rise'],
    // Two walls keep it out, so both must fall: links drop frames that come again, cores know who spoke.
    plant: () =>
      all(
        replace(
          FrameReader,
          'readFrame',
          (readFrame) =>
            function (this: FrameReader, buffer: Buffer, at: number, end: number) {
              Object.assign(this, { sequence: buffer.readUInt32BE(at + 4) - 1 })
              readFrame.call(this, buffer, at, end)
            },
        ),
        replace(
          WriteCore,
          'onOutcome',
          (onOutcome) =>
            function (
              this: WriteCore,
              replica: number,
              outcome: ReplicaOutcome,
              ...rest: unknown[]
            ) {
              const isRepeated = this.outcomeOf(replica) === ReplicaOutcome.applied
              if (!isRepeated || outcome !== ReplicaOutcome.applied) {
                return onOutcome.call(this, replica, outcome, ...rest)
              }
              // The repeated answer is counted for a replica that has not answered yet.
              const other = 31 - Math.clz32(this.pending)
              return onOutcome.call(this, other < 0 ? replica : other, outcome, ...rest)
            },
        ),
      ),
  },
  {
    name: 'a write that a newer version stands above is acknowledged as it is',
    needs: ['skew'],
    seedsMax: 20,
    rules: [...LOST, 'stamps-rise'],
    plant: () =>
      replace(
        WriteCore,
        'judge',
        (judge) =>
          function (this: WriteCore) {
            const step = judge.call(this)
            return step === WriteStep.restamp || (step === WriteStep.tied && this.isReached)
              ? WriteStep.written
              : step
          },
      ),
  },
  {
    // Seeds find it about once in thousands: the pause must fall between a peer's answer and the disk's.
    rig: 'tests',
    name: 'a coordinator that was stopped stamps a write after its deadline',
    suites: ['test/sim/scenarios/late-stamp'],
    tests: 'before its timers',
    plant: () => replace(WriteCoordinator, 'isTooLate', () => () => false),
  },
  {
    rig: 'tests',
    name: 'a write that a key has forgotten runs again',
    suites: ['test/linearizable/write-protocol'],
    tests: '"set"., 2 rounds',
    seedsFactor: 1,
    plant: () => replace(Lineage, 'fateOf', () => () => 'never'),
  },
  {
    rig: 'tests',
    name: 'the replicas cannot tell what became of an overtaken operation',
    suites: ['test/sim/scenarios/busy-key'],
    tests: 'no call fails',
    plant: () => replace(Lineage, 'fateOf', () => () => 'unknown'),
  },
  {
    name: 'a write that may have been applied is reported as failed',
    needs: [],
    seedsMax: 40,
    rules: ['failed-write-appeared', 'acknowledged-write-lost'],
    plant: () =>
      all(
        replace(WriteCore, 'mayBeApplied', () => () => false),
        // An assertion would notice it before the checkers do.
        replace(
          WriteFailures,
          'errorOf',
          (errorOf) =>
            function (this: WriteFailures, write: WriteOperation, reason: unknown) {
              const { holding, pending } = write.core
              Object.assign(write.core, { holding: 0, pending: 0 })
              const error = errorOf.call(this, write, reason)
              Object.assign(write.core, { holding, pending })
              return error
            },
        ),
      ),
  },
  {
    name: 'the deadline of a write is forgotten',
    needs: ['lose'],
    seedsMax: 60,
    rules: ['leak', 'hang'],
    plant: () => replace(WriteCoordinator, 'onDue', () => () => undefined),
  },
  {
    name: 'an operation that fails stays in flight',
    needs: ['partition'],
    seedsMax: 20,
    rules: ['leak'],
    plant: () =>
      replace(
        Coordination,
        'fail',
        () =>
          function (this: Coordination, { requester, token }: WriteOperation, error: Error) {
            requester.onFailed(token, error)
          },
      ),
  },
  {
    // Seeds show it rarely: the first attempt must reach its own node alone, whose clock is far ahead.
    rig: 'tests',
    name: 'a repeated write may be stamped below its first attempt',
    suites: ['test/sim/scenarios/ghost-attempt'],
    plant: () => replace(ConnectionPool, 'stampFloor', () => () => 1),
  },
  {
    rig: 'tests',
    name: 'a repeated write takes a ballot that was promised before its first attempt',
    suites: ['test/sim/scenarios/ghost-attempt'],
    plant: () =>
      replace(
        SerialService,
        'run',
        (run) =>
          function (this: SerialService, key, operation, deadlineMs, options) {
            return run.call(this, key, operation, deadlineMs, { ...options, after: undefined })
          },
      ),
  },
  {
    rig: 'tests',
    name: 'a read that finds nothing does not ask the next replicas',
    suites: ['packages/kv/test/replication/coordinator/confirm-next'],
    plant: () => replace(Coordination, 'confirmNext', () => (_read, onConfirmed) => onConfirmed()),
  },
  {
    // It shows only if the receiver's own write fails, while one that it has forwarded succeeds.
    rig: 'tests',
    name: 'a forwarded answer counts for the node that forwarded it',
    suites: ['packages/kv/test/replication/coordinator/remote-writes'],
    tests: 'each answer counts for its own replica',
    plant: () =>
      replace(
        Coordinator,
        'onRelayedAck',
        (onRelayedAck) =>
          function (this: Coordinator, receiver: number, _seat: number, ...rest: unknown[]) {
            onRelayedAck.call(this, receiver, receiver, ...rest)
          },
      ),
  },
  {
    name: 'a frame counts whatever its checksum says',
    needs: ['corrupt'],
    seedsMax: 60,
    rules: [...LOST, 'phantom', 'one-stamp', 'stamps-rise', 'convergence', 'fatal', 'done-late'],
    plant: () =>
      replace(
        FrameReader,
        'readFrame',
        (readFrame) =>
          function (this: FrameReader, buffer: Buffer, at: number, end: number) {
            const sequence = buffer.readUInt32BE(at + 4)
            const payload = buffer.subarray(at + FRAME_HEADER_BYTES, end)
            buffer.writeUInt32BE(crc32(payload, sequence), at + 8)
            readFrame.call(this, buffer, at, end)
          },
      ),
  },
]
