import type { DraftedKeys } from '../../../packages/client/src/transactions/draft'
import { GroupDraft } from '../../../packages/client/src/transactions/group-draft'
import { ReadCoordinator } from '../../../packages/kv/src/replication/coordinator/read-coordinator'
import { ImmediateChanges } from '../../../packages/kv/src/replication/paxos/proposer/immediate-changes'
import { SoleReplica } from '../../../packages/kv/src/replication/paxos/proposer/sole-replica'
import { LocalReplica } from '../../../packages/kv/src/replication/replica/local-replica'
import { KeyLocks } from '../../../packages/kv/src/replication/transactions/key-locks'
import { TransactionView } from '../../../packages/kv/src/replication/transactions/transaction-view'
import { TwoPhaseCommit } from '../../../packages/kv/src/replication/transactions/two-phase-commit'
import { CommandRunner } from '../../../packages/redis/src/multi-key-command'
import { RereadKeys } from '../../../packages/redis/src/watching/blank-keys'
import { Committer } from '../../../packages/storage/src/engine/write/committer'
import { type PlantedBug, replace } from './planted-bug'

const RULES = ['serializable']

/** Bugs in what changes several keys at once. */
export const TRANSACTION_BUGS: readonly PlantedBug[] = [
  {
    rig: 'tests',
    name: 'a node keeps reading any number of watched keys that are missing',
    suites: ['packages/redis/test/watching/blank-keys'],
    tests: 'many missing keys',
    plant: () => replace(RereadKeys, 'count', () => () => {}),
  },
  {
    name: 'keys that a transaction has only read are not looked at again',
    kind: 'transactions',
    needs: [],
    seedsMax: 40,
    rules: RULES,
    plant: () => replace(TwoPhaseCommit, 'areSame', () => async () => true),
  },
  {
    name: 'a transaction of a single node does not see writes that are under way',
    kind: 'transactions',
    needs: [],
    nodes: 1,
    seedsMax: 40,
    rules: RULES,
    plant: () => replace(Committer, 'isPending', () => () => false),
  },
  {
    // Few seeds have one node, Redis clients and a kill.
    rig: 'tests',
    name: 'an immediate change is answered before it is durable',
    suites: ['packages/kv/test/replication/paxos/proposer/immediate-changes'],
    plant: () =>
      replace(
        ImmediateChanges,
        'run',
        (run) =>
          function (this: { pending: { onWritten(): void }[] }, ...given: unknown[]) {
            const result = run.apply(this, given)
            this.pending.at(-1)?.onWritten()
            return result
          },
      ),
  },
  {
    name: 'a transaction of a single node is answered before it is durable',
    kind: 'transactions',
    needs: ['kill'],
    nodes: 1,
    seedsMax: 40,
    rules: RULES,
    plant: () =>
      replace(
        SoleReplica,
        'write',
        (write) =>
          function (this: SoleReplica, ...given: unknown[]) {
            const written = write.apply(this, given) as Promise<void> | undefined
            written?.catch(() => {})
            return written && Promise.resolve()
          },
      ),
  },
  {
    name: 'a key is locked though it has changed since it was read',
    kind: 'transactions',
    needs: [],
    seedsMax: 40,
    rules: RULES,
    plant: () =>
      replace(
        KeyLocks,
        'lock',
        (lock) =>
          async function (this: KeyLocks, ...given: unknown[]) {
            await lock.apply(this, given)
            return 'locked'
          },
      ),
  },
  {
    name: 'a lock that nobody ends is ended as if its transaction did not take place',
    kind: 'transactions',
    needs: ['kill'],
    seedsMax: 100,
    rules: RULES,
    plant: () => replace(KeyLocks, 'outcomeOf', () => async () => undefined),
  },
  {
    // Two reads must fall between the writes of a transaction's keys, which 60 seeds did not show.
    rig: 'tests',
    name: 'a plain read does not wait for a transaction',
    suites: ['packages/kv/test/replication/transactions/plain-reads'],
    plant: () =>
      replace(
        ReadCoordinator,
        'deliver',
        (tell) =>
          function (this: ReadCoordinator, ...given: unknown[]) {
            tell.apply(this, given.with(7, true))
          },
      ),
  },
  {
    name: 'of transactions that a client commits together, only what writers have read is checked',
    kind: 'transactions',
    needs: [],
    seedsMax: 40,
    rules: RULES,
    plant: () =>
      replace(
        GroupDraft,
        'add',
        (add) =>
          function (this: GroupDraft, drafted: DraftedKeys) {
            const hasWritten = [...drafted.values()].some(({ next }) => next !== undefined)
            return hasWritten ? add.call(this, drafted) : true
          },
      ),
  },
  {
    name: 'a transaction does not see what those that are committed with it have changed before',
    kind: 'transactions',
    needs: [],
    seedsMax: 40,
    rules: RULES,
    plant: () => replace(GroupDraft, 'find', () => () => undefined),
  },
  {
    // Seeds show it too seldom: somebody must read the write, and another key, before the transaction takes place.
    rig: 'tests',
    name: 'a locked key takes plain writes',
    suites: ['packages/kv/test/node/transactions'],
    plant: () =>
      replace(
        LocalReplica,
        'locking',
        () =>
          function (this: LocalReplica, ...[promise, , , , , sink]: unknown[]) {
            const lifting = this as unknown as { lifting(...given: unknown[]): unknown }
            return promise === undefined ? sink : lifting.lifting(promise, sink)
          },
      ),
  },
  {
    // Seeds do not show it: their collections are too small to be stored in pages.
    rig: 'tests',
    name: 'all changes within batches have the same stamp',
    suites: ['packages/kv/test/replication/transactions/batch-stamps'],
    plant: () =>
      replace(
        TransactionView,
        'find',
        (find) =>
          function (this: TransactionView, key: Buffer) {
            const found = find.call(this, key)
            return this.isChanged(key) ? { value: found.value, changed: '' } : found
          },
      ),
  },
  {
    // Seeds do not show it: their transactions reach no quota or limit.
    rig: 'tests',
    name: 'MULTI commits its other commands when the node has refused one',
    suites: ['packages/redis/test/node-refusals'],
    tests: 'nothing',
    plant: () =>
      replace(
        CommandRunner,
        'run',
        (run) =>
          function (this: CommandRunner, operation: unknown) {
            const reply = run.call(this, operation)
            this.refusal = undefined
            return reply
          },
      ),
  },
]
