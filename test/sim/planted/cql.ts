import { IndexedReader } from '../../../packages/cql/src/plans/select/indexed-reader'
import { BEHIND_SUFFIX, TOKEN_BYTES } from '../../../packages/cql/src/rows'
import { StatementRequest } from '../../../packages/tables/src/cql/statement-request'
import { MemberAddresses } from '../../../packages/tables/src/cql/system/member-addresses'
import { CatchUps } from '../../../packages/tables/src/schema/schema-catch-up'
import type { WorkloadBug } from '../small-workload'
import { around } from './planted-bug'

export const CQL_BUGS: readonly WorkloadBug[] = [
  {
    name: 'a node refuses a statement without catching up',
    workload: 'laggards',
    plant: around(StatementRequest, 'failUnlessBehind', (self, _, error) => self.fail(error)),
  },
  {
    name: 'a node lists its schema without catching up',
    workload: 'laggards',
    plant: around(CatchUps, 'beforeRead', () => undefined),
  },
  {
    name: 'an index is asked for the whole partition of a slice',
    workload: 'index costs',
    plant: around(IndexedReader, 'page', (_, page, read, lowest, to, scan, isOnePartition) => {
      const token = lowest.slice(0, TOKEN_BYTES)
      const bounds = isOnePartition ? [token, token + BEHIND_SUFFIX] : [lowest, to]
      return page(read, ...bounds, scan, isOnePartition)
    }),
  },
  {
    name: 'a member keeps the address that another one has taken',
    workload: 'host names',
    plant: around(MemberAddresses, 'locate', (self, _, hosts) =>
      hosts.flatMap((host: unknown) => (self.of(host) ? [[host, self.of(host)]] : [])),
    ),
  },
]
