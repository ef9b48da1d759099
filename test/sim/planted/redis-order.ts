import { ReadOrder } from '../../../packages/kv/src/replication/coordinator/read-order'
import { ClientState } from '../../../packages/redis/src/client-state'
import { COMMANDS } from '../../../packages/redis/src/commands'
import { Snapshot } from '../../../packages/redis/src/commands/common/snapshot'
import { Doubts } from '../../../packages/redis/src/doubts'
import { Transaction } from '../../../packages/redis/src/transaction'
import { around, type PlantedBug, replaceStatic } from './planted-bug'

const IN_RUNS = { kind: 'redisOrder', needs: [], seedsMax: 24 } as const

/** Bugs in the order of a Redis connection, and in commands on several keys. */
export const REDIS_ORDER_BUGS: readonly PlantedBug[] = [
  {
    ...IN_RUNS,
    name: 'a pipeline is ordered only by key',
    rules: ['connection-order'],
    plant: () => {
      const { prototype } = ClientState
      const original = Object.getOwnPropertyDescriptor(prototype, 'keepsOrder')!
      Object.defineProperty(prototype, 'keepsOrder', { get: () => false })
      return () => void Object.defineProperty(prototype, 'keepsOrder', original)
    },
  },
  {
    ...IN_RUNS,
    name: 'MSET writes each key separately',
    rules: ['linearizable'],
    plant: () =>
      replaceStatic(COMMANDS.get('mset')!.spec, 'run', (run) => (session, args) => {
        return run(Object.create(session as object, { strength: { value: 'less' } }), args)
      }),
  },
  {
    ...IN_RUNS,
    name: 'a MULTI that exceeds a limit runs command by command',
    rules: ['partial-transaction', 'linearizable'],
    plant: around(Transaction, 'runAtomically', (self, run, session, watched) =>
      run(session, watched).catch((error: { code?: string }) => {
        if (error.code !== 'CASSIO_VALUE_TOO_LARGE' || session.executing) throw error
        return self.runRemaining(session, [], [])
      }),
    ),
  },
  {
    rig: 'tests',
    name: 'a command reads several keys only once',
    suites: ['packages/redis/test/stream-reads'],
    plant: around(Snapshot, 'isConsistent', async () => true),
  },
  {
    rig: 'tests',
    name: 'pipelined GETs count as in order whoever has voted',
    suites: ['packages/redis/test/ordered-reads'],
    plant: around(ReadOrder, 'onEnded', () => true),
  },
  {
    rig: 'tests',
    name: 'a command does not wait for an earlier write with an unknown outcome',
    suites: ['packages/redis/test/doubts'],
    plant: around(Doubts, 'add', () => {}),
  },
]
