import { type MemoryLimit, ORDINARY_MEMORY, type Ports } from '@cassiopeia/env'
import { type NodeOptions, parseNodeOptions } from '../../../src/base/common/options'

const MIB = 2 ** 20
const GIB = 2 ** 30

function settingsOf(options: Partial<NodeOptions>, limit: Partial<MemoryLimit> = {}) {
  const memoryLimit = () => ({ ...ORDINARY_MEMORY, isDedicated: true, ...limit })
  const ports = { usage: { memoryLimit } } as Ports
  const own = { listen: '127.0.0.1:9000', found: true, dataDirectory: '/data' }
  return parseNodeOptions({ ...own, ports, ...options })
}

function sumOf({ memory }: ReturnType<typeof settingsOf>): number {
  return Object.values(memory.shares).reduce((sum, bytes) => sum + bytes, 0)
}

const container = (bytes: number) => ({ bytes, source: 'container' }) as const

const FULL_SIZES = {
  operationBytesMax: 256 * MIB,
  answerBytesMax: 128 * MIB,
  outputBytesMax: 64 * MIB,
  sqlBytesMax: 512 * MIB,
}

test('memory plan: any total: the shares fit, and none shrinks as the total grows', () => {
  for (const given of [{}, { memoryBytesMax: 48 * MIB }, { valueBytesMax: 3_000_001 }]) {
    let before: Record<string, number> = {}
    for (let total = 400 * MIB; total < 1024 * GIB; total = Math.ceil(total * 1.07)) {
      const settings = settingsOf({ ...given, totalMemoryBytes: total })
      expect(sumOf(settings)).toBeLessThanOrEqual(total)
      const { rows, shares } = settings.memory
      expect(Object.values(rows).reduce((a, b) => a + b)).toBeLessThanOrEqual(
        shares.program - 160 * MIB,
      )
      const limits = Object.entries(settings.memory.limits)
      const isWrong = ([name, bytes]: [string, number]) =>
        !Number.isInteger(bytes) || bytes < (before[name] ?? 1)
      expect(limits.filter(isWrong)).toEqual([])
      before = settings.memory.limits
    }
  }
})

test("memory plan: a container's limit: is the total, unless the option gives one", () => {
  expect(settingsOf({}, container(GIB))).toMatchObject({
    totalMemoryBytes: GIB,
    memoryBytesMax: 256 * MIB,
    memory: { source: 'container', problem: undefined },
  })
  const { memory } = settingsOf({ totalMemoryBytes: 512 * MIB }, container(GIB))
  expect(memory).toMatchObject({ totalBytes: 512 * MIB, source: 'option' })
})

test.each([8, 16, 512])('memory plan: a machine of %i GiB: only the store grows', (gib) => {
  const settings = settingsOf({}, { bytes: gib * GIB })
  expect(settings).toMatchObject({ ...FULL_SIZES, memtableBytes: 32 * MIB })
  expect(settings.memoryBytesMax).toBeGreaterThan(GIB)
  expect(settings.memoryBytesMax).toBeLessThan((gib * GIB) / 5)
})

test('memory plan: a node inside another program: its store grows only with a given total', () => {
  for (const limit of [{ bytes: 8 * GIB }, { bytes: 512 * GIB }, container(64 * GIB)]) {
    const settings = settingsOf({}, { ...limit, isDedicated: false })
    expect(settings).toMatchObject({ ...FULL_SIZES, memoryBytesMax: 256 * MIB, memtableBytes: 0 })
    expect(settings.memory.reduced).toEqual([])
  }
  const given = settingsOf({ totalMemoryBytes: 4 * GIB }, { isDedicated: false })
  expect(given.memoryBytesMax).toBe(GIB)
})

test('memory plan: several nodes on a machine: together they fit', () => {
  for (const nodesOnMachine of [2, 3, 12]) {
    for (const limit of [{ bytes: 8 * GIB }, container(8 * GIB)]) {
      const settings = settingsOf({ nodesOnMachine }, limit)
      expect(sumOf(settings) * nodesOnMachine).toBeLessThanOrEqual(8 * GIB)
    }
  }
})

test('memory plan: given budgets: keep their sizes, and the others adapt', () => {
  const given = {
    memoryBytesMax: 500 * MIB + 1,
    operationBytesMax: 1024,
    answerBytesMax: 20 * MIB,
    outputBytesMax: 2 * MIB,
    sqlBytesMax: MIB,
  }
  const settings = settingsOf({ ...given, totalMemoryBytes: GIB })
  expect(settings).toMatchObject({ ...given, memtableBytes: 0 })
  expect(sumOf(settings)).toBeLessThanOrEqual(GIB)
  // The store refuses a memtable above an eighth of its memory.
  const withMemtable = settingsOf({ memtableBytes: 16 * MIB, totalMemoryBytes: 512 * MIB })
  expect(withMemtable.memoryBytesMax).toBeGreaterThanOrEqual(128 * MIB)
})

test('memory plan: a given store on a large machine: half as much for answers and clients', () => {
  expect(settingsOf({ memoryBytesMax: 8 * GIB }).memory.limits).toMatchObject({
    answers: 4 * GIB,
    redisState: 4 * GIB,
    watchers: 4 * GIB,
  })
})

test('memory plan: a store that takes most of the machine: the others keep their sizes', () => {
  const settings = settingsOf({ memoryBytesMax: 13 * GIB }, { bytes: 16 * GIB })
  expect(settings).toMatchObject({ operationBytesMax: 256 * MIB, sqlBytesMax: 512 * MIB })
})

test.each([
  [
    { totalMemoryBytes: 256 * MIB },
    'totalMemoryBytes is 256 MiB, but a node needs at least 368 MiB',
  ],
  [{ totalMemoryBytes: 512 }, 'totalMemoryBytes is 512 bytes, but'],
  [{ totalMemoryBytes: GIB, memoryBytesMax: GIB }, 'with memoryBytesMax 1024 MiB a node needs at'],
  [{ totalMemoryBytes: 400 * MIB, valueBytesMax: 16 * MIB }, 'with valueBytesMax 16 MiB a node'],
  [{ totalMemoryBytes: GIB, sqlBytesMax: 'much' as never }, 'sqlBytesMax must be an integer'],
])('memory plan: %j: refused with the cause', (options, message) => {
  expect(() => settingsOf(options)).toThrow(message)
})

test('memory plan: a container that is too small: the node starts, with a warning', () => {
  expect(settingsOf({}, container(256 * MIB)).memory.problem).toBe(
    'the container has 256 MiB, but a node needs at least 368 MiB',
  )
  const settings = settingsOf({ memoryBytesMax: GIB }, container(GIB))
  expect(settings.memoryBytesMax).toBe(GIB)
  expect(settings.memory.problem).toMatch(/^the container has 1024 MiB, but with memoryBytesMax/)
})

test.each([
  { memoryBytesMax: 1536 * MIB },
  { operationBytesMax: GIB },
  { outputBytesMax: GIB },
  { answerBytesMax: GIB },
  { sqlBytesMax: 1536 * MIB },
])('memory plan: %j exceeds the container: the other budgets do not shrink', (given) => {
  const usual = settingsOf({}, container(2 * GIB))
  const settings = settingsOf(given, container(2 * GIB))
  expect(settings.memory.problem).toBeDefined()
  const { memoryBytesMax, operationBytesMax, answerBytesMax, sqlBytesMax } = usual
  const others = { memoryBytesMax, operationBytesMax, answerBytesMax, sqlBytesMax }
  expect(settings).toMatchObject({ ...others, ...given })
})
