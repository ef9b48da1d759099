import { CassioError, type ErrorCode } from '@cassiopeia/protocol'
import { Scanner } from '../../src/coordinator/scanner'

/** Scans one partition at QUORUM with RF 3. Each holder refuses with the code that `refusalOf` gives. */
function scanRefused(holders: number[], refusalOf: (peer: number) => ErrorCode) {
  const row = {
    holders,
    readReplicas: holders,
    targets: holders,
    factor: holders.length,
    quorums: [],
  }
  const view = {
    map: { replicationFactor: 3, members: holders, epoch: 7 },
    table: { partitionBits: 0 },
    peers: [undefined, ...holders],
    rowOf: () => row,
    replicasOf: () => holders,
    isLive: () => true,
  }
  const calls = { call: (peer: number) => Promise.reject(new CassioError(refusalOf(peer), 'no')) }
  const store = { stats: () => ({ cells: 1 }) }
  const clock = { nowMs: () => 0, wallMs: () => 0 }
  const scanner = new Scanner(store as never, calls as never, clock, jest.fn())
  const scan = { partition: 0, limit: 10, level: 'QUORUM', keysOnly: false }
  return scanner.answer(view as never, 'scan', scan, 1_000)
}

test('scanner: the replication factor was lowered, five replicas are still there: a majority of them is asked', async () => {
  const asked: number[] = []
  const scan = scanRefused([1, 2, 3, 4, 5], (peer) => {
    asked.push(peer)
    return 'CASSIO_CORRUPT'
  })
  await expect(scan).rejects.toMatchObject({ code: 'CASSIO_CORRUPT' })
  expect(asked).toEqual([1, 2, 3])
})

test.each([
  ['knows a newer map', 'CASSIO_STALE_MAP'],
  ['is slow', 'CASSIO_TIMEOUT'],
  ['is damaged too', 'CASSIO_CORRUPT'],
] as const)(
  'scanner: one replica is damaged, another %s: the scan fails with %s',
  async (_, code) => {
    const scan = scanRefused([1, 2, 3], (peer) => (peer === 1 ? 'CASSIO_CORRUPT' : code))
    await expect(scan).rejects.toMatchObject({ code })
  },
)
