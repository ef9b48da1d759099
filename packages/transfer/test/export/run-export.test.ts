import { type CellSource, type Cut, MemoryCells, type Scratch } from '@cassiopeia/backup'
import { StoredValue } from '@cassiopeia/client'
import { CassioError, cellKey, type ErrorCode } from '@cassiopeia/protocol'
import {
  cellsIn,
  plainCell,
  serialCell,
  withScratch as withOwnScratch,
} from '../../../backup/test/cells/make-cells'
import { type ExportCheckpoint, exportPoint, FORMAT, runExport } from '../../src'
import type { TransferClient } from '../../src/common/client'
import { readEntryLine } from '../../src/formats/lines'

/** The compiler tells the class in the sources from that in the package's declarations. */
const withScratch = withOwnScratch as unknown as (
  run: (scratch: Scratch) => Promise<void>,
) => Promise<void>

const KEYS = Array.from({ length: 40 }, (_, i) => `key${i}`)
const CELLS = MemoryCells.of(
  KEYS.map((key, i) =>
    i % 8 ? plainCell(key, 'v') : serialCell(key, 'v', { fence: '0'.repeat(15) + 9 }),
  ),
  10,
  200,
)
const header = {
  format: FORMAT,
  version: 1,
  exportedAt: '',
  clusterId: 'c',
  stamps: false,
} as const
const clock = { nowMs: () => 0, pause: async () => {} }

/** A cluster with the keys of `CELLS`. */
const client = {
  clusterMap: () => ({ clusterId: 'c', partitionBits: 10 }),
  async *scan({ after }: { after?: Buffer }) {
    const keys = (await cellsIn(CELLS.cells())).map((cell) => cellKey(cell, 0))
    for (const key of keys.slice(keys.findIndex((each) => after?.equals(each)) + 1)) {
      yield { key, value: new StoredValue('text', Buffer.from('v')) }
    }
  },
} as unknown as TransferClient

/** The cells, of which only this many pages can be read. */
function lostAfter(
  pages: number,
  code: ErrorCode = 'CASSIO_UNAVAILABLE',
): CellSource & Pick<Cut, 'takenAtMs' | 'close'> {
  return {
    ...{ partitionBits: 10, takenAtMs: 5_000, close: jest.fn(), records: () => CELLS.records() },
    async *cells(options) {
      let left = pages
      for await (const page of CELLS.cells(options)) {
        if (left-- === 0) throw new CassioError(code, 'the pins have ended')
        yield page
      }
    },
  }
}

class Lines {
  text = ''
  checkpoint: ExportCheckpoint | undefined
  readonly write = async (lines: Buffer, checkpoint?: ExportCheckpoint) => {
    this.text += lines
    this.checkpoint = checkpoint
  }
  readonly finish = this.write
  readonly suspend = async () => {}

  get all() {
    return this.text
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
  }

  get keys(): string[] {
    return this.all.flatMap(({ key }) => key ?? []).sort()
  }

  get options() {
    const { signal } = new AbortController()
    return { header, prefix: undefined, checkpoint: this.checkpoint, signal, onProgress() {} }
  }
}

describe('export', () => {
  test.each([
    ['no cut is lost', [99], undefined, false],
    ['a cut is lost before its first key', [0, 99], undefined, false],
    ['a cut is lost', [2, 99], 'its cut was lost: the pins have ended', false],
    ['all cuts are lost', [1, 1, 1], 'its cut was lost: the pins have ended', true],
    ['there is no cut', [], 'no quorum was held', true],
  ])('export: %s: each key once, and the truth about the moment', (_, pages, why, lacksFences) =>
    withScratch(async (scratch) => {
      const [lines, cuts] = [new Lines(), pages.map((each) => lostAfter(each))]
      const left = [...cuts]
      const takeCut = async () =>
        (left.shift() as Cut | undefined) ?? Promise.reject(new Error('no quorum was held'))
      const options = { ...lines.options, cutter: { takeCut, scratch }, request: {}, clock }
      const totals = await runExport(client, lines, options)
      expect(totals).toMatchObject({ keys: 40, notSnapshotBecause: why, lacksFences })
      expect(lines.keys).toEqual(KEYS.toSorted())
      expect(lines.all.at(-1).end.snapshot).toBe(why === undefined || undefined)
      for (const { close } of cuts) expect(close).toHaveBeenCalledTimes(1)
    }),
  )

  test('export: no space for a temporary file: it ends by a scan', () =>
    withScratch(async (scratch) => {
      const lines = new Lines()
      const takeCut = jest.fn(async () => lostAfter(2, 'CASSIO_STORAGE') as Cut)
      const options = { ...lines.options, cutter: { takeCut, scratch }, request: {}, clock }
      expect(await runExport(client, lines, options)).toMatchObject({ lacksFences: true })
      expect([lines.keys, takeCut.mock.calls.length]).toEqual([KEYS.toSorted(), 1])
    }))

  test("export: a scan of a keyspace: is at QUORUM, and not at the keyspace's level", async () => {
    const lines = new Lines()
    const scan = jest.fn(client.scan)
    const options = { ...lines.options, cutter: 'no grant', request: {}, clock }
    const inShop = { ...options, header: { ...header, keyspace: 'shop' } }
    await runExport({ ...client, scan } as TransferClient, lines, inShop)
    expect(scan.mock.calls).toMatchObject([[{ consistency: 'QUORUM' }]])
  })

  test('export: resumed with a new cut: each key once, and not of one moment', () =>
    withScratch(async (scratch) => {
      const lines = new Lines()
      const stop = new AbortController()
      const cutter = { takeCut: async () => lostAfter(99) as Cut, scratch }
      const run = (more: object) =>
        runExport(client, lines, { ...lines.options, cutter, request: {}, clock, ...more })
      const first = await run({ signal: stop.signal, onProgress: () => stop.abort() })
      expect(first.complete).toBe(false)
      expect(await run({})).toMatchObject({ keys: 40, notSnapshotBecause: 'it was resumed' })
      expect(lines.keys).toEqual(KEYS.toSorted())
    }))

  test('export: a saved point fails, and is resumed: the file of an unbroken run', () =>
    withScratch(async (scratch) => {
      const [whole, lines] = [new Lines(), new Lines()]
      await exportPoint(lostAfter(99), whole, { ...whole.options, scratch })
      await expect(exportPoint(lostAfter(3), lines, { ...lines.options, scratch })).rejects.toThrow(
        /pins/,
      )
      await exportPoint(lostAfter(99), lines, { ...lines.options, scratch })
      expect(lines.text).toBe(whole.text)
      expect(whole.keys).toEqual(KEYS.toSorted())
      expect(whole.all[0].exportedAt).toBe('1970-01-01T00:00:05.000Z')
      expect(readEntryLine(whole.all.at(-2))).toMatchObject({ fence: 9n })
    }))

  test.each([
    [{ fence: 9 }, /number of 64 bits in quotes/],
    [{ fence: '18446744073709551616' }, /number of 64 bits/],
    [{ fence: '9', stamp: undefined }, /needs its stamp/],
    [{ fence: '9', version: undefined }, /unknown field/],
  ])('export: a line with %j: refused', (fields, message) => {
    const line = JSON.stringify({ version: 2, key: 'k', value: 'v', stamp: '1', ...fields })
    expect(() => readEntryLine(JSON.parse(line))).toThrow(message)
  })
})
