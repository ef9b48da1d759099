import { CassioError, editLine, type LineEdit } from '@cassiopeia/protocol'
import { SharedLine } from '../../../packages/client/src/coordination/shared-line'
import { type ForwardedCall, Forwarder } from '../../../packages/kv/src/replication/paxos/forwarder'
import { RecordSlots } from '../../../packages/kv/src/replication/transactions/record-slots'
import type { Batch } from '../../../packages/kv/src/replication/transactions/transaction-batches'
import { TransactionCoordinator } from '../../../packages/kv/src/replication/transactions/transaction-coordinator'
import type { Job } from '../../../packages/kv/src/replication/transactions/transaction-job'
import { KeyService } from '../../../packages/kv/src/services/keys/key-service'
import { Receipts } from '../../../packages/kv/src/services/keys/receipts'
import { TransactionKeys } from '../../../packages/kv/src/services/keys/transaction-keys'
import { KnownReplies } from '../../../packages/redis/src/known-replies'
import {
  type Batch as CommandBatch,
  PipelineBatches,
} from '../../../packages/redis/src/pipeline-batches'
import { type PlantedBug, replace } from './planted-bug'

/** Bugs that show when clients of several nodes contend for keys. */
export const CONTENTION_BUGS: readonly PlantedBug[] = [
  {
    // Seeds show it too seldom: a transfer must break one lock of an audit and get ahead of it.
    rig: 'tests',
    name: 'a transaction that only reads trusts its locks without asking its record',
    suites: ['packages/kv/test/replication/transactions/large-readers'],
    tests: 'locks are broken',
    plant: () => replace(RecordSlots, 'hasKeptLocks', () => async () => true),
  },
  {
    name: 'a command joins a batch in front of earlier ones',
    workload: 'pipelines',
    needs: [],
    seedsMax: 12,
    rules: ['pipeline-order'],
    plant: () =>
      replace(
        PipelineBatches,
        'add',
        (add) =>
          function (this: PipelineBatches, batch: CommandBatch | undefined, ...rest: unknown[]) {
            add.call(this, batch, ...rest)
            if (batch === undefined) return
            // The replies stay in their places.
            const numbers = batch.commands.map(({ number }) => number)
            batch.commands.unshift(batch.commands.pop()!)
            for (const [i, each] of batch.commands.entries())
              Object.assign(each, { number: numbers[i] })
          },
      ),
  },
  {
    name: 'DEL reads a key and then writes a tombstone',
    workload: 'counters',
    needs: [],
    seedsMax: 12,
    rules: ['counted-once'],
    plant: () => replace(KeyService, 'strengthOf', () => () => 'less'),
  },
  {
    // Few seeds make the log of their pipelines a large collection.
    rig: 'tests',
    name: 'a known reply is given though its collection has changed',
    suites: ['packages/redis/test/known-replies'],
    plant: () =>
      replace(
        KnownReplies,
        'get',
        () =>
          function (this: { replies: Map<string, { encoded: Buffer }> }, name: string) {
            return this.replies.get(name)?.encoded
          },
      ),
  },
  {
    name: 'a script is passed on while an earlier one of its connection stays',
    workload: 'pipelines',
    needs: [],
    seedsMax: 12,
    rules: ['pipeline-order', 'invariant'],
    plant: () =>
      replace(
        TransactionCoordinator,
        'forward',
        (forward) =>
          function (this: TransactionCoordinator, batch: Batch<Job>) {
            const kept = batch.jobs.filter(({ elsewhere }) => elsewhere === undefined)
            batch.jobs = batch.jobs.filter((job) => !kept.includes(job))
            forward.call(this, batch)
            batch.jobs.unshift(...kept)
          },
      ),
  },
  {
    // Seeds show it too seldom: few runs have answers that fill a link of nodes.
    rig: 'tests',
    name: 'a command whose answer cannot be passed back is reported as not applied',
    suites: ['packages/redis/test/forwarding'],
    tests: 'no script that counts',
    seedsFactor: 1,
    plant: () =>
      replace(
        Forwarder,
        'runOnce',
        (ask) =>
          function (this: Forwarder, call: ForwardedCall) {
            const unlimited = { ...call, params: { ...call.params, origin: undefined } }
            return ask.call(this, unlimited)?.catch((error: CassioError) => {
              if (!error.message.startsWith('too many answers')) throw error
              throw new CassioError('CASSIO_OVERLOADED', error.message)
            })
          },
      ),
  },
  {
    rig: 'tests',
    name: 'a forwarded pop whose answer is lost runs again, without a look at its receipt',
    suites: ['packages/redis/test/receipts'],
    plant: () => replace(Receipts, 'settle', () => async () => undefined),
  },
  {
    name: 'a script that fails within a transaction keeps its messages',
    workload: 'messages',
    needs: [],
    seedsMax: 4,
    rules: ['shows-refused'],
    plant: () =>
      replace(
        TransactionKeys,
        'attempt',
        (attempt) =>
          function (this: TransactionKeys, run: () => unknown) {
            let published = this.messages
            try {
              return attempt.call(this, () => {
                try {
                  return run()
                } finally {
                  published = [...this.messages]
                }
              })
            } finally {
              this.messages.splice(0, this.messages.length, ...published)
            }
          },
      ),
  },
  {
    name: 'the messages of a run that is undone are sent',
    workload: 'messages',
    needs: [],
    seedsMax: 12,
    rules: ['shows-refused', 'counted-once'],
    plant: () =>
      replace(
        KeyService,
        'transact',
        (transact) =>
          function (
            this: KeyService,
            operation: (keys: TransactionKeys) => unknown,
            ...rest: unknown[]
          ) {
            const hasty = (keys: TransactionKeys) => {
              const reply = operation(keys)
              for (const message of keys.messages.splice(0)) this.onPublished(...message)
              return reply
            }
            return transact.call(this, hasty, ...rest)
          },
      ),
  },
  {
    name: "callers join a lock's line by conditional writes",
    workload: 'locks',
    needs: [],
    seedsMax: 16,
    rules: ['lock-order'],
    plant: () =>
      replace(
        SharedLine,
        'edit',
        () =>
          async function (this: SharedLine, edit: LineEdit) {
            return (await this.change((line) => editLine(line, edit))).stamp
          },
      ),
  },
]
