import { CassioError } from '@cassiopeia/protocol'
import { Scanner } from '../../src/coordinator/scanner'

test('scanner: the replication factor was lowered, five replicas are still there: a majority of them is asked', async () => {
  const holders = [1, 2, 3, 4, 5]
  const row = { holders, readReplicas: holders, targets: holders, factor: 5, quorums: [] }
  const view = {
    map: { replicationFactor: 3, members: holders, epoch: 7 },
    table: { partitionBits: 0 },
    peers: [undefined, ...holders],
    rowOf: () => row,
    replicasOf: () => holders,
    isLive: () => true,
  }
  const asked: number[] = []
  const calls = {
    call: (peer: number) => {
      asked.push(peer)
      return Promise.reject(new CassioError('CASSIO_CORRUPT', 'damaged'))
    },
  }
  const store = { stats: () => ({ cells: 1 }) }
  const ports = { nowMs: () => 0, wallMs: () => 0 }
  const scanner = new Scanner(store as never, calls as never, ports)
  const scan = { partition: 0, limit: 10, level: 'QUORUM', keysOnly: false }
  await expect(scanner.answer(view as never, 'scan', scan, 1_000)).rejects.toMatchObject({
    code: 'CASSIO_CORRUPT',
  })
  expect(asked).toEqual([1, 2, 3])
})

test.each([
  ['knows a newer map', 'CASSIO_STALE_MAP', 'CASSIO_STALE_MAP'],
  ['is slow', 'CASSIO_TIMEOUT', 'CASSIO_TIMEOUT'],
  ['is damaged too', 'CASSIO_CORRUPT', 'CASSIO_CORRUPT'],
] as const)(
  'scanner: one replica is damaged, another %s: the client may try again if that can help',
  async (_, other, code) => {
    const holders = [1, 2, 3]
    const row = { holders, readReplicas: holders, targets: holders, factor: 3, quorums: [] }
    const view = {
      map: { replicationFactor: 3, members: holders, epoch: 7 },
      table: { partitionBits: 0 },
      peers: [undefined, ...holders],
      rowOf: () => row,
      replicasOf: () => holders,
      isLive: () => true,
    }
    const calls = {
      call: (peer: number) =>
        Promise.reject(new CassioError(peer === 1 ? 'CASSIO_CORRUPT' : other, 'no')),
    }
    const store = { stats: () => ({ cells: 1 }) }
    const scanner = new Scanner(store as never, calls as never, { nowMs: () => 0, wallMs: () => 0 })
    const scan = { partition: 0, limit: 10, level: 'QUORUM', keysOnly: false }
    await expect(scanner.answer(view as never, 'scan', scan, 1_000)).rejects.toMatchObject({ code })
  },
)
