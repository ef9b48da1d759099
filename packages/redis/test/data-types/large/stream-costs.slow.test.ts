import { deepTest } from '../../../../../test/tiers'
import { StreamRunner, type Words } from './stream-runner'

const read = (consumer: string, count: number, id: string | number = '>'): Words => {
  return ['XREADGROUP', 'GROUP', 'g', consumer, 'COUNT', count, 'STREAMS', 's', id]
}
const ids = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, i) => from + i)

/** @returns the cells that the commands have read, with tombstones, and written. */
async function costOf(runner: StreamRunner, ...commands: Words[]): Promise<[number, number]> {
  const { counts } = runner.memory
  Object.assign(counts, { cellsRead: 0, cellsWritten: 0 })
  for (const words of commands) expect(await runner.ask(...words)).toMatch(/^[*:$+]/)
  return [counts.cellsRead, counts.cellsWritten]
}

/** A stream whose entries are pending for one consumer, except for the last ten. */
async function backlog(size: number): Promise<StreamRunner> {
  const runner = new StreamRunner()
  await runner.fill(size)
  await runner.transact([['XGROUP', 'CREATE', 's', 'g', 0], read('ann', size - 10)])
  return runner
}

async function expectCosts(runner: StreamRunner, costs: readonly [Words, number, number][]) {
  const over: string[] = []
  for (const [words, readMax, writtenMax] of costs) {
    const [cellsRead, written] = await costOf(runner, words)
    if (cellsRead > readMax || written > writtenMax) over.push(`${words}: ${cellsRead}, ${written}`)
  }
  expect(over).toEqual([])
}

describe.each([100, 20_000])('large streams: %i entries', (size) => {
  test('usual commands: read and write a few cells', async () => {
    const runner = await backlog(size)
    await runner.ask('XADD', 's', '*', 'a', 'b')
    await expectCosts(runner, [
      [['XADD', 's', '*', 'a', 'b'], 0, 1],
      [['XADD', 's', 'MAXLEN', '~', size, '*', 'a', 'b'], 0, 1],
      [['XADD', 's', 'MAXLEN', size + 3, '*', 'a', 'b'], 2, 1],
      [['XLEN', 's'], 0, 0],
      [['XRANGE', 's', 50, '+', 'COUNT', 10], 10, 0],
      [['XREVRANGE', 's', '+', '-', 'COUNT', 1], 1, 0],
      [['XREAD', 'STREAMS', 's', '$'], 0, 0],
      [read('ann', 1), 8, 4],
      [['XACK', 's', 'g', 50], 6, 4],
      [['XPENDING', 's', 'g'], 6, 0],
      [['XPENDING', 's', 'g', '-', '+', 10], 4, 0],
      [['XCLAIM', 's', 'g', 'bob', 0, 60], 8, 6],
      [['XAUTOCLAIM', 's', 'g', 'bob', 0, 70, 'COUNT', 1], 12, 5],
      [['XDEL', 's', 50], 3, 3],
      [['XINFO', 'STREAM', 's'], 2, 0],
      [['XINFO', 'GROUPS', 's'], 1, 0],
      [read('ann', 100), 25, 8],
      [read('ann', 1), 0, 0],
    ])
  })

  deepTest(
    'one entry stays, and those after it are acknowledged and deleted: reads skip them',
    async () => {
      const runner = await backlog(size)
      await runner.transact([
        ['XACK', 's', 'g', ...ids(2, size - 11)],
        ['XDEL', 's', ...ids(2, size - 11)],
      ])
      await expectCosts(runner, [
        [['XPENDING', 's', 'g', '-', '+', 10], 8, 0],
        [read('ann', 10, 0), 20, 6],
        [['XAUTOCLAIM', 's', 'g', 'bob', 0, 0], 20, 12],
        [['XRANGE', 's', '-', '+', 'COUNT', 2], 102, 0],
        [['XREVRANGE', 's', '+', '-'], 102, 0],
        [['XDEL', 's', 1], 102, 5],
      ])
    },
  )

  deepTest(
    'removing a consumer, a group or most entries: one bounded step, and tidy does the rest',
    async () => {
      const runner = await backlog(size)
      await runner.transact([
        ['XGROUP', 'CREATE', 's', 'h', 0],
        ['XREADGROUP', 'GROUP', 'h', 'c', 'STREAMS', 's', '>'],
      ])
      await expectCosts(runner, [
        [['XGROUP', 'DELCONSUMER', 's', 'g', 'ann'], 20, 20],
        [['XGROUP', 'DESTROY', 's', 'h'], 256, 256],
        [['XTRIM', 's', 'MINID', size / 2 + 5], 320, 256],
        [['XTRIM', 's', 'MAXLEN', 1], 320, 256],
      ])
      expect(await runner.ask('XPENDING', 's', 'g', '-', '+', 1)).toBe('*0\r\n')
      const { counts } = runner.memory
      for (let isLeft = true; isLeft; ) {
        counts.cellsWritten = 0
        isLeft = await runner.tidy()
        expect(counts.cellsWritten).toBeLessThanOrEqual(256)
      }
      // The entry, the group, and perhaps a node that has the entry's block.
      expect(runner.memory.liveElements('s')).toBeLessThanOrEqual(3)
      counts.cellsRead = 0
      expect([await runner.tidy(), counts.cellsRead]).toEqual([false, 0])
    },
  )
})

test('large streams: XADD with MAXLEN ~ on a full stream: about one read and two writes, and no cells pile up', async () => {
  const runner = new StreamRunner()
  await runner.fill(10_000)
  const add = ['XADD', 's', 'MAXLEN', '~', 10_000, '*', 'event', 'completed']
  const [cellsRead, written] = await costOf(runner, ...Array.from({ length: 1_000 }, () => add))
  expect(cellsRead).toBeLessThan(1_100)
  expect(written).toBeLessThan(2_100)
  expect(runner.memory.liveElements('s')).toBeLessThan(10_110)
})

test('large streams: workers that keep up: a delivery and its XACK leave no tombstone', async () => {
  const runner = new StreamRunner()
  await runner.fill(100)
  await runner.transact([['XGROUP', 'CREATE', 's', 'g', 0], read('ann', 1)])
  const live = runner.memory.liveElements('s')
  expect(await costOf(runner, read('ann', 10))).toEqual([13, 2])
  expect(runner.memory.liveElements('s')).toBe(live)
  expect(await costOf(runner, ['XACK', 's', 'g', ...ids(1, 11)])).toEqual([2, 2])
})
