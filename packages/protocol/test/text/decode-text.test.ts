import { ChunkDecoder, decodeText } from '../../src/text/decode-text'

const TEXT = 'ключ "é 😀" \ufffd \ufeff\r\n'
const FILE = { what: 'the file' }

const latin1 = (text: string) => Buffer.from(text, 'latin1')
const utf16 = (text: string) => Buffer.from(text, 'utf16le')

/** Decodes a stream that has one byte in each chunk. */
function streamed(bytes: Buffer, decoder: ChunkDecoder): string {
  return Array.from(bytes, (byte) => decoder.push(Buffer.of(byte))).join('') + decoder.end()
}

test.each([
  ['UTF-8', Buffer.from(TEXT), false],
  ['UTF-8 with a mark', Buffer.from(`\ufeff${TEXT}`), true],
  ['UTF-16 LE', utf16(`\ufeff${TEXT}`), true],
  ['UTF-16 BE', utf16(`\ufeff${TEXT}`).swap16(), true],
])('text: %s: is decoded, whole and as a stream', (_, bytes, hasMark) => {
  const decoder = new ChunkDecoder(FILE)
  expect(decodeText(bytes, FILE)).toBe(TEXT)
  expect(streamed(bytes, decoder)).toBe(TEXT)
  expect(decoder.hasMark).toBe(hasMark)
})

test.each([
  ['Windows-1252', latin1('caf\xe9 noir'), 'is not UTF-8 text'],
  ['half a mark', latin1('\xef\xbb'), 'is not UTF-8 text'],
  ['a character that is cut off', Buffer.from('abc😀').subarray(0, -1), 'is not UTF-8 text'],
  ['half a pair of surrogates', utf16('\ufeffb\ud83d\n'), 'is not UTF-16LE text'],
  ['half a unit', utf16('\ufeffab').subarray(0, -1), 'is not UTF-16LE text'],
  ['UTF-16 LE without a mark', utf16('abc'), 'has a zero byte'],
  ['UTF-16 BE without a mark', utf16('abc').swap16(), 'has a zero byte'],
  ['UTF-32', latin1('\xff\xfe\0\0a\0\0\0'), 'has a zero byte'],
])('text: %s: is refused, whole and as a stream', (_, bytes, problem) => {
  const source = { ...FILE, otherwise: 'use --as bytes', mayHaveZeros: true }
  expect(() => decodeText(bytes, source)).toThrow(`the file ${problem}`)
  expect(() => streamed(bytes, new ChunkDecoder(source))).toThrow(
    expect.objectContaining({
      code: 'CASSIO_INVALID',
      message: expect.stringContaining(`the file ${problem}`),
      advice: 'Save it as UTF-8, or use --as bytes.',
    }),
  )
})

test('text: a zero byte further on: is refused unless it is allowed', () => {
  const bytes = Buffer.from('abc\0')
  expect(() => decodeText(bytes, FILE)).toThrow('has a zero byte')
  expect(streamed(bytes, new ChunkDecoder({ ...FILE, mayHaveZeros: true }))).toBe('abc\0')
})

test.each([
  ['windows-1252', latin1('\x80\xfc'), '€ü'],
  ['utf-16le', utf16('é'), 'é'],
  ['windows-1252', Buffer.from('\ufeffé'), 'é'],
])('text: %s is named: it applies, unless there is a mark', (encoding, bytes, text) => {
  expect(streamed(bytes, new ChunkDecoder({ ...FILE, encoding }))).toBe(text)
})

test.each(['ebcdic', 'iso-2022-kr'])('text: the encoding %s: is unknown', (encoding) => {
  expect(() => decodeText(latin1('a'), { ...FILE, encoding })).toThrow('unknown encoding')
})
