import { KeyedRandom } from '@cassiopeia/env'
import {
  CELL_STAMP_AT,
  cellKey,
  cellWithoutValue,
  crc32,
  formatStamp,
  isExpired,
  isTombstone,
} from '@cassiopeia/protocol'
import { testSeeds } from '../../../../../test/seed'
import { byTier } from '../../../../../test/tiers'
import { NEVER_PROVEN, openStore, type ShortRange } from '../../../src'
import { randomOptions } from '../../lockstep-support'
import { makeCell, simulate } from '../../support'
import { cellsIn, openFewPartitions, type Page, readPage, readPageNow } from './range-support'

const KEYS = 400
const PARTITIONS = 3

const keyOf = (partition: number, i: number) =>
  `${partition}/${'long/'.repeat(partition * 8)}${String(i).padStart(4, '0')}`
const ALL_KEYS = Array.from({ length: PARTITIONS * KEYS }, (_, i) =>
  keyOf(i % PARTITIONS, Math.floor(i / PARTITIONS)),
)

/** Expired cells are written with an expiry in the past, so a merge may make them tombstones. */
const isGone = (cell: Buffer) => isTombstone(cell, 0) || isExpired(cell, 0, 1)

function describeCell(cell: Buffer): string {
  const what = isGone(cell) ? 'gone' : `${cell.length} ${crc32(cell)}`
  return `${cellKey(cell, 0)} ${formatStamp(cell, CELL_STAMP_AT)} ${what}`
}

/** Whether the page has exactly the cells that this state has up to the page's last key. */
function isPageOf(state: ReadonlyMap<string, Buffer>, range: ShortRange, page: Page): boolean {
  const own = [...state].filter(([key]) => key.startsWith(`${range.partition}/`))
  const sign = range.reverse === true ? -1 : 1
  const covered = cellsIn(
    own.map(([, cell]) => cell),
    range,
  ).filter(
    (cell) => page.lastKey === undefined || sign * cellKey(cell, 0).compare(page.lastKey) <= 0,
  )
  const expected = covered
    .filter((cell) => range.withTombstones === true || !isGone(cell))
    .map((cell) => (range.keysOnly === true ? cellWithoutValue(cell, 0) : cell))
  return expected.map(describeCell).join() === page.cells.map(describeCell).join()
}

function randomRange(random: KeyedRandom): ShortRange {
  const partition = random.below(PARTITIONS)
  const from = random.below(KEYS)
  const bound = (i: number) => (random.chance(0.7) ? Buffer.from(keyOf(partition, i)) : undefined)
  return {
    partition,
    lower: bound(from),
    upper: bound(from + random.below(KEYS / 2)),
    reverse: random.chance(0.5),
    cellsMax: 1 + random.below(random.chance(0.5) ? 4 : KEYS),
    bytesMax: random.chance(0.3) ? random.below(3_000) : Number.POSITIVE_INFINITY,
    withTombstones: random.chance(0.5),
    keysOnly: random.chance(0.2),
  }
}

describe('short ranges', () => {
  testSeeds(
    'short ranges: writes, flushes, merges and drops meanwhile: each page is one state of the model',
    byTier(3, 10),
    async (seed) => {
      const { sim, node } = simulate(seed)
      const random = new KeyedRandom(seed, 'ranges')
      await sim.run(async () => {
        const options = { ...randomOptions(random, 'ties'), proof: NEVER_PROVEN }
        const memtableBytes = 4_096 * (1 + random.below(16))
        const { store, write } = await openFewPartitions(node.ports, ALL_KEYS, {
          ...options,
          memtableBytes,
        })
        /** The state after each group and drop. The store has one from `visible` on. */
        const states = [new Map<string, Buffer>()]
        let visible = 0
        let counter = 0
        let isWriting = true
        const randomCell = (key: string) => {
          counter += 1
          // Some stamps are old, so that tables have newer cells than memory.
          const ms = 1_000 + (random.chance(0.2) ? random.below(counter) : counter)
          const value = Buffer.alloc(random.below(random.chance(0.05) ? 5_000 : 60), counter)
          const expiry = random.chance(0.1) ? { expiryMs: 1 } : {}
          const kind = random.chance(0.25) ? { tombstone: true } : { value, ...expiry }
          return makeCell({ key, ms, counter, ...kind })
        }
        const writer = async () => {
          const background: Promise<void>[] = []
          for (let round = 0; round < 120; round += 1) {
            const state = new Map(states.at(-1))
            states.push(state)
            const partition = random.below(PARTITIONS)
            if (random.chance(0.02)) {
              for (let i = 0; i < KEYS; i += 1) state.delete(keyOf(partition, i))
              await store.drop([partition])
            } else {
              const keys = Array.from({ length: 1 + random.below(30) }, () =>
                keyOf(partition, random.below(round % 3 === 0 ? 20 : KEYS)),
              )
              const cells = keys.map(randomCell)
              for (const [i, cell] of cells.entries()) {
                const old = state.get(keys[i]!)
                const isNewer = old === undefined || cell.compare(old, 8, 24, 8, 24) > 0
                if (isNewer) state.set(keys[i]!, cell)
              }
              await write(cells)
            }
            visible = states.length - 1
            if (random.chance(0.08)) background.push(store.flush())
            if (random.chance(0.04)) background.push(store.compact())
          }
          isWriting = false
          await Promise.all(background)
        }
        const reader = async () => {
          while (isWriting) {
            const range = randomRange(random)
            const from = visible
            const now = random.chance(0.3) ? readPageNow(store, range) : undefined
            const page = now ?? (await readPage(store, range))
            if (!states.slice(from).some((state) => isPageOf(state, range, page))) {
              throw new Error(`no state has this page: ${JSON.stringify(range)}`)
            }
            const bytes = page.cells.reduce((sum, { length }) => sum + length, 0)
            expect(page.cells.length).toBeLessThanOrEqual(range.cellsMax)
            expect(page.cells.length === 1 || bytes <= range.bytesMax).toBe(true)
            expect(page.lastKey === undefined || page.cells.length + page.skipped > 0).toBe(true)
            await sim.sleep(random.below(random.chance(0.1) ? 100 : 10))
          }
        }
        await Promise.all([writer(), reader(), reader()])
        await store.close()
      })
    },
  )

  test('short ranges: a store iterates in reverse over many tombstones: it pauses', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const store = await openStore({ directory: '/data', proof: NEVER_PROVEN }, node.ports)
      const keys = Array.from({ length: 12_000 }, (_, i) => `job/${10_000 + i}`)
      await store.batch(keys.slice(0, 500).map((key) => ({ type: 'set', key, value: key })))
      await store.flush()
      await store.batch(keys.slice(400).map((key) => ({ type: 'del', key })))
      const found: string[] = []
      for (const limit of [1, undefined]) {
        found.length = 0
        node.ports.timers.soon(() => found.push('other work'))
        for await (const value of store.values({ prefix: 'job/', reverse: true, limit })) {
          found.push(`${value}`)
        }
        expect(found).toEqual(['other work', ...keys.slice(0, 400).reverse().slice(0, limit)])
      }
      await store.close()
    })
  })
})
