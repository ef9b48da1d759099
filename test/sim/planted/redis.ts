import { TransactionView } from '../../../packages/kv/src/replication/transactions/transaction-view'
import { RequestBacklog } from '../../../packages/redis/src/protocol/request-backlog'
import type { WorkloadBug } from '../small-workload'
import { around } from './planted-bug'

export const REDIS_BUGS: readonly WorkloadBug[] = [
  {
    name: 'a node reads no further requests while a client reads no answers',
    workload: 'large answers',
    plant: around(RequestBacklog, 'watch', () => {}),
  },
  {
    name: 'a transaction commits the times that it has read before a stall',
    workload: 'stalls',
    plant: around(TransactionView, 'noteTimer', () => {}),
  },
]
