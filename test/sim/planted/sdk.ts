import { ConnectionPool } from '../../../packages/client/src/connection/connection-pool'
import { OpenCalls } from '../../../packages/client/src/connection/open-calls'
import { Admission } from '../../../packages/client/src/dispatch/admission'
import { isUpkeep } from '../../../packages/client/src/dispatch/call-terms'
import { StoredParts } from '../../../packages/client/src/schemas/stored-parts'
import { ChangePeriod } from '../../../packages/client/src/transactions/change-period'
import type { WorkloadBug } from '../small-workload'
import { around } from './planted-bug'

export const SDK_BUGS: readonly WorkloadBug[] = [
  {
    name: 'heartbeats wait behind other calls at inFlightMax',
    workload: 'crowds',
    plant: around(Admission, 'enter', (self, enter, operation, sharers) =>
      isUpkeep(operation.body) && self.refusal !== undefined ? false : enter(operation, sharers),
    ),
  },
  {
    name: 'a release waits for calls of several requests only once',
    workload: 'handovers',
    plant: around(OpenCalls, 'writesEnded', (_, writesEnded, lock) => {
      return new Promise((resolve) => writesEnded(lock, resolve).then(resolve))
    }),
  },
  {
    name: 'a typed transaction does not know its pending reads',
    workload: 'schemas',
    plant: around(ChangePeriod, 'track', (_, track, get) =>
      new Error().stack!.includes('draft.ts') ? track(get) : get,
    ),
  },
  {
    name: 'a typed update erases the fields that its schema does not know',
    workload: 'versions',
    plant: around(StoredParts, 'restorations', () => []),
  },
  {
    name: 'a typed update does not notice that items have moved',
    workload: 'versions',
    plant: around(StoredParts, 'follow', () => {}),
  },
  {
    name: 'the client takes a node of any cluster for its own',
    workload: 'strangers',
    plant: around(ConnectionPool, 'isOwn', () => true),
  },
]
