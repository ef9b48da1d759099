import { compareRanges } from '../src'

test('compareRanges: all ranges of a short and a long buffer: as Buffer.compare', () => {
  const ranges = [Buffer.from('ab'), Buffer.from('baaba')].flatMap((bytes) =>
    [...bytes.keys()].flatMap((from) =>
      [...bytes.subarray(from).keys()].map((i) => [bytes, from, from + i + 1] as const),
    ),
  )
  const slice = (bytes: Buffer, from: number, to: number) => bytes.subarray(from, to)
  for (const a of ranges) {
    for (const b of ranges) {
      expect(compareRanges(...a, ...b)).toBe(Buffer.compare(slice(...a), slice(...b)))
    }
  }
})
