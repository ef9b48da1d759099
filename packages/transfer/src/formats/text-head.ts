import { decodeChunks, invalid } from '@cassiopeia/protocol'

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
  let hasMark = false
  const text = decodeChunks(chunks, {
    what: 'the file',
    otherwise: 'name its encoding, such as --encoding windows-1252',
    mayHaveZeros: isAnyText,
    encoding,
    onMark: () => {
      hasMark = true
    },
  })
  let begin = Buffer.alloc(0)
  while (begin.length < HEAD_BYTES) {
    const next = await text.next()
    if (next.done) break
    begin = Buffer.concat([begin, Buffer.from(next.value)])
  }
  const whole = async function* (): AsyncGenerator<Buffer> {
    yield begin
    for await (const piece of text) yield Buffer.from(piece)
  }
  const head = begin.toString('utf8', 0, HEAD_BYTES)
  try {
    if (head.trim() === '' && !isAnyText) {
      throw invalid('the file is empty', 'Check that it was saved, and that it is the right file.')
    }
    yield* read(whole(), head, hasMark)
  } finally {
    await text.return(undefined)
  }
}
