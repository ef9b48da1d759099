import { parseNodeOptions } from '@cassiopeia/server'
import { afterExit } from '../../src/lanes/after-exit'
import { asJoining, autoCores, divideLimits } from '../../src/lanes/lane-options'
import { Spread } from '../../src/lanes/spread'

const [MIB, GIB] = [2 ** 20, 2 ** 30]
const NODE = { listen: '127.0.0.1:9000', found: true, dataDirectory: 'data' }

test.each([
  [{}, 12, 64, 8],
  [{}, 96, 64, 16],
  [{}, 0.5, 64, 1],
  [{}, 16, 3, 4],
  [{ totalMemoryBytes: GIB }, 16, 64, 2],
  [{ nodesOnMachine: 3 }, 16, 64, 4],
])('auto cores: %j, %d processors, %d GiB: %d', (options, processors, gib, cores) => {
  expect(autoCores(options, processors, { bytes: gib * GIB, source: 'container' })).toBe(cores)
})

test.each([1_536, 2_048, 16_384])('limits: four lanes fit into %d MiB', (mib) => {
  const [first, other] = divideLimits({ ...NODE, totalMemoryBytes: mib * MIB }, 4)
  expect((first.totalMemoryBytes! + 3 * other.totalMemoryBytes!) / MIB).toBeCloseTo(mib - 64)
})

test("limits: the machine's are divided, and lane 0 keeps the budget of SQL", () => {
  const given = { ...NODE, totalMemoryBytes: 4 * GIB, memoryBytesMax: GIB, sql: true }
  const [first, other] = divideLimits(given, 4).map(parseNodeOptions)
  expect(first).toMatchObject({ sql: true, sqlBytesMax: parseNodeOptions(given).sqlBytesMax })
  expect(other).toMatchObject({
    sql: false,
    memoryBytesMax: GIB / 4,
    hintBytesMax: GIB / 4,
    diskReserveBytes: 256 * MIB,
    connectionsMax: 10_000,
  })
})

test('limits: a given disk reserve stays, and all lanes get stores of one size', () => {
  const given = { ...NODE, totalMemoryBytes: 3 * GIB, diskReserveBytes: 20 * GIB }
  const [first, other] = divideLimits(given, 4).map(parseNodeOptions)
  expect(other!.diskReserveBytes).toBe(20 * GIB)
  expect(other!.memoryBytesMax / first!.memoryBytesMax).toBeCloseTo(1, 1)
})

test('limits: too little memory, or too few ports: refused', () => {
  expect(() => divideLimits({ ...NODE, totalMemoryBytes: GIB }, 4)).toThrow('small for 4 lanes')
  expect(() => divideLimits({ ...NODE, listen: '127.0.0.1:65533' }, 4)).toThrow('65531')
})

test("a further lane of --cassandra: joins, at Cassandra's address", () => {
  const options = asJoining({ cassandra: true, dataDirectory: 'data' }, '127.0.0.1:9043')
  expect(parseNodeOptions(options)).toMatchObject({ listen: '127.0.0.1:9042', members: [] })
})

test('spread: an address gets the emptiest lane, and returns to it after a silence', () => {
  const spread = new Spread(true)
  const lanes = [5, 0, 3].map((connections, index) => ({ index, connections }))
  expect(spread.choose('a', lanes).index).toBe(1)
  lanes[1]!.connections = 9
  expect(spread.choose('a', [lanes[0]!, lanes[2]!]).index).toBe(2)
  expect([...'aba'].map((host) => spread.choose(host, lanes).index)).toEqual([1, 2, 1])
})

test('spread: connections take turns', () => {
  const spread = new Spread(false)
  const lanes = [0, 1, 3].map((index) => ({ index, connections: index }))
  expect([...'aaaa'].map((host) => spread.choose(host, lanes).index)).toEqual([0, 1, 3, 0])
})

test.each([
  [{ failures: 9 }, 'restart'],
  [{ index: 3, needsOperator: true, failures: 2 }, 'end'],
  [{ index: 1, failedStarts: 7 }, 'restart'],
  [{ index: 1, failedStarts: 8 }, 'end'],
  [{ code: 0 }, 'restart'],
  [{ index: 1, code: 2 }, 'end'],
  [{ index: 1, code: 2, isRefused: true }, 'depart'],
  [{ code: 0, isRefused: true }, 'depart'],
  [{ code: 0, isRefused: true, rejoins: true }, 'restart'],
  [{ code: 2, isRefused: true, rejoins: true }, 'end'],
  [{ isServing: false }, 'restart'],
  [{ isServing: false, failures: 2 }, 'end'],
])('a lane has ended: %j: %s', (exit, action) => {
  const usual = { index: 0, code: 3, failures: 0, isRefused: false, rejoins: false }
  expect(afterExit({ ...usual, failedStarts: 0, isServing: true, ...exit })).toBe(action)
})
