import { SeededRandom } from '../../../protocol/test/support'
import { readLines } from '../../src/text-input/read-lines'

async function* streamOf(chunks: readonly (string | Buffer)[]) {
  yield* chunks
}

async function linesOf(chunks: readonly (string | Buffer)[], options?: { lineBytesMax: number }) {
  const lines: string[] = []
  for await (const line of readLines(streamOf(chunks), { what: 'the input', ...options })) {
    lines.push(line.text)
  }
  return lines
}

const latin1 = (text: string) => Buffer.from(text, 'latin1')
const utf16 = (text: string) => Buffer.from(`\ufeff${text}`, 'utf16le')
const utf16Swapped = (text: string) => utf16(text).swap16()

describe('lines: their ends', () => {
  test.each<[string[], string[]]>([
    [[], []],
    [[''], []],
    [['a\n'], ['a']],
    [['a'], ['a']],
    [['a\nb'], ['a', 'b']],
    [['a\r\nb\r\n'], ['a', 'b']],
    [['\n\n'], ['', '']],
    [
      ['a', 'b\nc', '\n', 'd'],
      ['ab', 'c', 'd'],
    ],
    [
      ['a\r', '\nb'],
      ['a', 'b'],
    ],
    [['a\rb\r'], ['a', 'b']],
    [
      ['a\r', 'b'],
      ['a', 'b'],
    ],
    [['"a\rb"\n'], ['"a\rb"']],
  ])('%j: are %j', async (chunks, expected) => {
    expect(await linesOf(chunks)).toEqual(expected)
  })

  test('each line: knows its number', async () => {
    const found: number[] = []
    for await (const line of readLines(streamOf(['a\r\nb\nc']), { what: 'it' }))
      found.push(line.number)
    expect(found).toEqual([1, 2, 3])
  })

  test('a line beyond the limit: is refused with its number', async () => {
    const options = { lineBytesMax: 7 }
    await expect(linesOf(['a\n', 'aaaa', 'aaaa'], options)).rejects.toThrow(
      'line 2 is longer than 7 bytes',
    )
    expect(await linesOf(['aaaa\raaaa\raa'], options)).toEqual(['aaaa', 'aaaa', 'aa'])
  })
})

describe('lines: encodings', () => {
  const text = 'set ключ "é 😀"\r\nget a'
  test.each([
    ['UTF-8', Buffer.from(text)],
    ['UTF-8 with a byte-order mark', Buffer.from(`\ufeff${text}`)],
    ['UTF-16 LE', utf16(text)],
    ['UTF-16 BE', utf16Swapped(text)],
  ])('%s: is read, however it is split into chunks', async (_, bytes) => {
    const single = Array.from(bytes, (byte) => Buffer.from([byte]))
    for (const chunks of [[bytes], single]) {
      expect(await linesOf(chunks)).toEqual(['set ключ "é 😀"', 'get a'])
    }
  })

  test('only a byte-order mark: there are no lines', async () => {
    for (const bytes of [utf16(''), utf16Swapped(''), Buffer.from('\ufeff')]) {
      expect(await linesOf([bytes])).toEqual([])
    }
  })

  test('a later chunk is not text: the error tells how far the input was read', async () => {
    await expect(linesOf(['get a\nget b\n', latin1('set b caf\xe9\n')])).rejects.toMatchObject({
      message: 'the input is not UTF-8 text; it was read up to line 2',
      advice: 'Save it as UTF-8.',
    })
  })

  test.each([1, 2, 3, 4])(
    'seed %i: any text comes back, in any encoding and pieces',
    async (seed) => {
      const random = new SeededRandom(seed)
      for (let run = 0; run < 200; run += 1) {
        const lines = Array.from({ length: 1 + random.below(5) }, () => {
          const letters = Array.from({ length: random.below(8) }, () => random.pick(LETTERS))
          return letters.join('')
        })
        const end = random.pick(['\n', '\r\n', '\r'])
        const written = lines.map((line) => line + end).join('')
        const encode = random.pick([Buffer.from, utf16, utf16Swapped] as ((
          text: string,
        ) => Buffer)[])
        const bytes = encode(written)
        const chunks: Buffer[] = []
        for (let at = 0; at < bytes.length; ) {
          const size = 1 + random.below(6)
          chunks.push(bytes.subarray(at, at + size))
          at += size
        }
        expect([run, await linesOf(chunks)]).toEqual([run, lines])
      }
    },
  )
})

const LETTERS = ['a', ' ', '"', 'é', '€', '鍵', '😀', '\ufffd', '\u2028', '\t']
