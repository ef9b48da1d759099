import type { Layer } from '../../../kv/src/node/layer'
import type { CallRow } from '../../../kv/src/services/keys/call-table'
import { startCluster } from '../../src'
import * as cuts from '../../src/layers/cuts-layer'
import * as leases from '../../src/layers/leases-layer'

afterEach(() => jest.restoreAllMocks())

const start = () => startCluster({ nodes: 1, simulated: true })
const answer = () => null

test.each<[string, (rows: readonly CallRow[]) => CallRow[], string]>([
  [
    'a second row for a call',
    (rows) => [...rows, { methods: ['map'], need: 'login', client: answer }],
    'map has only one row',
  ],
  ['a call without a row', (rows) => rows.slice(1), 'every call has a row, also cut'],
  [
    'a permission without a handler for clients',
    (rows) => [{ methods: ['cut'], need: 'backup', peer: answer }, ...rows.slice(1)],
    'cut has a handler',
  ],
])('layers: %s: the node does not start', async (_, change, message) => {
  const { cutsLayer } = cuts
  jest.spyOn(cuts, 'cutsLayer').mockImplementation((host) => {
    const layer = cutsLayer(host)
    return { ...layer, calls: change(layer.calls!) }
  })
  await expect(start()).rejects.toThrow(message)
})

test.each<[string, NonNullable<Layer['provides']>, string]>([
  ['no provider', {}, 'one layer provides leaseCounts, not 0'],
  [
    'two providers',
    { leaseCounts: () => undefined, tableTtls: () => [] },
    'one layer provides tableTtls, not 2',
  ],
])('layers: %s: the node does not start', async (_, provides, message) => {
  const { leasesLayer } = leases
  jest
    .spyOn(leases, 'leasesLayer')
    .mockImplementation((host) => ({ ...leasesLayer(host), provides }))
  await expect(start()).rejects.toThrow(message)
})
