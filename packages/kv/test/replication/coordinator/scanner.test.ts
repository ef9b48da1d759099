import { partitionOf } from '@cassiopeia/placement'
import {
  CassioError,
  CELL_STAMP_AT,
  CellFlag,
  cellBytes,
  cellValue,
  type ErrorCode,
  keyHash,
  makeSerialCell,
  NEVER,
  type PackedScanPage,
  type PageParams,
  stampText,
  writeCell,
} from '@cassiopeia/protocol'
import { Scanner } from '../../../src/replication/coordinator/scans/scanner'
import { encodeEnds } from '../../../src/replication/replica/page-reader'

const NO_HEDGES = { timers: { after: () => ({ cancel() {} }) } } as never
const VIEW = {
  map: { epoch: 7 },
  table: { partitionBits: 0 },
  partitionCount: 1,
  isLive: () => true,
  isRemote: () => false,
}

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
    ...VIEW,
    map: { replicationFactor: 3, members: holders, epoch: 7 },
    peers: [undefined, ...holders],
    rowOf: () => row,
    replicasOf: () => holders,
  }
  const calls = { call: (peer: number) => Promise.reject(new CassioError(refusalOf(peer), 'no')) }
  const store = { stats: () => ({ cells: 1 }) }
  const clock = { nowMs: () => 0, wallMs: () => 0 }
  const scanner = new Scanner(store as never, calls as never, clock, jest.fn(), NO_HEDGES)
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

test('scanner: a replica answers pings, but not the request: another one is asked', async () => {
  const holders = [1, 2, 3]
  const row = { holders, readReplicas: holders, targets: holders, factor: 3, quorums: [] }
  const peers = [undefined, ...holders.map((seat) => ({ seat, unusualMs: 0 }))]
  const view = { ...VIEW, peers, rowOf: () => row }
  const page = { cells: Buffer.alloc(0), ends: Buffer.alloc(0) }
  const call = ({ seat }: { seat: number }) => new Promise((end) => seat === 1 || end(page))
  // Only the timer for half of the time fires.
  const after = (ms: number, fire: () => void) => {
    const timer = setImmediate(() => ms === 500 && fire())
    return { cancel: () => clearImmediate(timer) }
  }
  const clock = { nowMs: () => 0, wallMs: () => 0 }
  const timing = { timers: { after } } as never
  const scanner = new Scanner({} as never, { call } as never, clock, jest.fn(), timing)
  const scan = { partition: 0, limit: 10, level: 'QUORUM', keysOnly: false }
  const answer = await scanner.answer(view as never, 'scan-by-key', scan, 1_000)
  expect(answer).toEqual({ cells: page.cells })
})

test("scanner: in the order of keys, a key's partition moves: its new cell is read atomically", async () => {
  const key = Buffer.from('seat')
  const cellOf = (value: string) => {
    const stamp = Buffer.alloc(16, 1)
    const record = { changed: stampText(stamp, 0), since: NEVER, fence: NEVER, done: [] }
    return makeSerialCell({ key, value: Buffer.from(value), kind: 0, expiryMs: 0, stamp, record })
  }
  const holders = [1, 2, 3]
  const resting = { holders, readReplicas: holders, targets: holders, factor: 3, quorums: [] }
  const moving = { ...resting, quorums: [], move: { leaver: 3, joiner: 4, factor: 3 } }
  const own = partitionOf(keyHash(key, 0, key.length), 10)
  const view = {
    map: { epoch: 7 },
    table: { partitionBits: 10 },
    partitionCount: 1_024,
    peers: [undefined, ...holders],
    rowOf: (partition: number) => (partition === own ? moving : resting),
    isLive: () => true,
    isRemote: () => false,
  }
  const cells = cellOf('proposed')
  const ends = Buffer.alloc(8)
  ends.writeUInt32BE(cells.length, 4)
  const calls = { call: async () => ({ cells, ends }) }
  const clock = { nowMs: () => 0, wallMs: () => 0 }
  const scanner = new Scanner(
    {} as never,
    calls as never,
    clock,
    async () => cellOf('decided'),
    NO_HEDGES,
  )
  const scan = { partition: 0, limit: 10, level: 'QUORUM', keysOnly: false }
  const page = (await scanner.answer(view as never, 'scan-by-key', scan, 1_000)) as PackedScanPage
  expect(`${cellValue(page.cells, 0)}`).toBe('decided')
})

test('scanner: one replica answers before repair, and the other omits its tombstone: both are asked again', async () => {
  const key = Buffer.from('job')
  const pageOf = (stampMs: number, flags: number) => {
    const cells = Buffer.alloc(cellBytes(key.length, 0))
    writeCell(cells, 0, key, Buffer.alloc(0), flags, 0)
    cells.writeUIntBE(stampMs, CELL_STAMP_AT, 6)
    return { cells, ends: encodeEnds([0, cells.length]) }
  }
  const holders = [1, 2, 3]
  const row = { holders, readReplicas: holders, targets: holders, factor: 3, quorums: [] }
  const view = {
    ownIndex: 0,
    partitionCount: 1_024,
    table: { partitionBits: 10 },
    map: { replicationFactor: 3, members: holders, epoch: 7 },
    peers: [undefined, ...holders],
    rowOf: () => row,
    isLive: () => true,
    isRemote: () => false,
  }
  const scanWith = async (valueMs: number) => {
    const call = async (peer: number, _: string, { omitsProven }: PageParams) => {
      if (peer === 1) return pageOf(valueMs, 0)
      const omitted = { cells: Buffer.alloc(0), ends: Buffer.alloc(0), omittedMs: 20 }
      return omitsProven ? omitted : pageOf(20, CellFlag.tombstone)
    }
    const calls = { call: jest.fn(call) }
    const clock = { nowMs: () => 0, wallMs: () => 0 }
    const scanner = new Scanner({} as never, calls as never, clock, jest.fn(), NO_HEDGES)
    const scan = { partition: 0, limit: 10, level: 'QUORUM', keysOnly: false }
    const page = (await scanner.answer(view as never, 'scan-by-key', scan, 1_000)) as PackedScanPage
    return { isFound: page.cells.length > 0, requests: calls.call.mock.calls.length }
  }
  expect(await scanWith(10)).toEqual({ isFound: false, requests: 4 })
  // A value that is newer than all omitted tombstones needs no second round.
  expect(await scanWith(30)).toEqual({ isFound: true, requests: 2 })
})
