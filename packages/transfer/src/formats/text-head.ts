import { ChunkDecoder, invalid } from '@cassiopeia/protocol'

/** This much of a file is enough to recognise its format, and to find the column names. */
const HEAD_BYTES = 64 * 1024

/**
 * Calls `read` with a file's text as UTF-8, in pieces that never split a character, and with its
 * first 64 KiB as a string. `hasMark` tells whether the file began with a byte-order mark.
 *
 * @param encoding The encoding of a file without a mark. Default: UTF-8.
 * @throws CassioError CASSIO_INVALID if the file is not text in its encoding. Unless `isAnyText`,
 * also if it is empty or has a zero byte.
 */
export async function* withHead<Item>(
  chunks: AsyncIterable<Buffer>,
  encoding: string | undefined,
  read: (text: AsyncGenerator<Buffer>, head: string, hasMark: boolean) => AsyncIterable<Item>,
  { isAnyText = false }: { readonly isAnyText?: boolean } = {},
): AsyncGenerator<Item> {
  // This module adds the large tables of Chinese, Japanese and Korean encodings to the decoder.
  if (encoding !== undefined) require('@exodus/bytes/encoding.js')
  const decoder = new ChunkDecoder({
    what: 'the file',
    otherwise: 'name its encoding, such as --encoding windows-1252',
    mayHaveZeros: isAnyText,
    encoding,
  })
  const text = (async function* (): AsyncGenerator<Buffer> {
    for await (const chunk of chunks) yield Buffer.from(decoder.push(chunk))
    yield Buffer.from(decoder.end())
  })()
  let begin = Buffer.alloc(0)
  while (begin.length < HEAD_BYTES) {
    const next = await text.next()
    if (next.done) break
    begin = Buffer.concat([begin, next.value])
  }
  const whole = async function* (): AsyncGenerator<Buffer> {
    yield begin
    yield* text
  }
  const head = begin.toString('utf8', 0, HEAD_BYTES)
  try {
    if (head.trim() === '' && !isAnyText) {
      throw invalid('the file is empty', 'Check that it was saved, and that it is the right file.')
    }
    yield* read(whole(), head, decoder.hasMark)
  } finally {
    await text.return(undefined)
  }
}
