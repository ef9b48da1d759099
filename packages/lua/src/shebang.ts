import { ReplyError } from '@cassiopeia/protocol'

const LINE_END = 10
const MARK = Buffer.from('#!')
/** Some editors write this at the beginning of a file. */
const BYTE_ORDER_MARK = Buffer.from([0xef, 0xbb, 0xbf])
const FLAGS: ReadonlySet<string> = new Set([
  ...['no-writes', 'allow-oom', 'allow-stale', 'no-cluster', 'allow-cross-slot-keys'],
])

/** What a script declares in its first line, such as `#!lua flags=no-writes`. */
export interface Shebang {
  /**
   * The number of bytes before the Lua source. The line feed belongs to the source, so that line
   * numbers stay correct.
   */
  readonly length: number
  readonly isReadOnly: boolean
}

/** @throws ReplyError with Redis' error text if the line is malformed. */
export function readShebang(source: Buffer): Shebang {
  const start = source[0] === 0xef && BYTE_ORDER_MARK.equals(source.subarray(0, 3)) ? 3 : 0
  if (source[start] !== MARK[0] || source[start + 1] !== MARK[1]) {
    return { length: start, isReadOnly: false }
  }
  const length = source.indexOf(LINE_END)
  if (length < 0) throw new ReplyError('ERR Invalid script shebang')
  const [engine, ...options] = source.toString('latin1', start, length).trimEnd().split(/ +/)
  if (engine !== '#!lua') throw new ReplyError(`ERR Unexpected engine in script shebang: ${engine}`)
  const flags: string[] = []
  for (const option of options) {
    if (!option.startsWith('flags=')) {
      throw new ReplyError(`ERR Unknown lua shebang option: ${option}`)
    }
    const list = option.slice('flags='.length)
    if (list !== '') flags.push(...list.split(','))
  }
  const unknown = flags.find((flag) => !FLAGS.has(flag))
  if (unknown !== undefined) {
    throw new ReplyError(`ERR Unexpected flag in script shebang: ${unknown}`)
  }
  return { length, isReadOnly: flags.includes('no-writes') }
}
