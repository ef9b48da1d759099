import { cellValue } from '@cassiopeia/protocol'
import { Visit } from '../../../src'
import { cellsOf, numbers, readAllPages, testStore, UNLIMITED } from './range-support'

const ALL = { partition: 0, ...UNLIMITED }

describe('views', () => {
  for (const count of [3, 3_000]) {
    const even = numbers(count).map((i) => 2 * i)

    testStore(
      `${count} keys: a view misses later writes, flushes and merges`,
      {},
      async (world) => {
        const { store, write } = world
        await write(cellsOf(even, 1))
        const view = store.view(0)!
        for (const ms of [2, 3]) await write(cellsOf(numbers(2 * count), ms))
        const expected = Buffer.concat(cellsOf(even, 1))
        expect(Buffer.concat(await readAllPages(store, { ...ALL, view })).equals(expected)).toBe(
          true,
        )
        await store.compact()
        const reversed = await readAllPages(store, { ...ALL, view, reverse: true })
        expect(Buffer.concat(reversed.reverse()).equals(expected)).toBe(true)
        view.release()
      },
    )
  }

  testStore(
    'a scan waits for the disk: a snapshot misses the writes meanwhile',
    {},
    async (world) => {
      const { store, write, node } = world
      await write(cellsOf(numbers(4_000), 1, 'x'.repeat(500)))
      await store.flush()
      // The write must end before the scan does, even if its sync stalls.
      node.disk.faults.readDelayMs = 200
      for (const isSnapshot of [false, true]) {
        const ms = isSnapshot ? 4 : 2
        await write(cellsOf([0, 3_998, 3_999], ms, 'old'))
        const seen: string[] = []
        let writing: Promise<void> | undefined
        await store.scanRange({ partitions: [0], isSnapshot }, (cell, at) => {
          writing ??= write(cellsOf([0, 3_998, 3_999], ms + 1, 'new'))
          seen.push(`${cellValue(cell, at)}`)
          return Visit.next
        })
        await writing
        expect([seen[0], seen.at(-1)]).toEqual(['old', isSnapshot ? 'old' : 'new'])
      }
    },
  )
})
