import { renderValue, showValue, toJson } from '../../output/value'
import { textOrBytes } from '../../shell/parse'
import type { ScanRequest } from '../client'
import type { Verb, VerbCall, VerbInput } from '../verb'

/** The most entries that a server returns in one page. */
const PAGE_SIZE_MAX = 10_000

const ORDERS = Object.freeze(['partition', 'key'] as const)

export const scan: Verb = {
  name: 'scan',
  summary: 'print all entries, or those whose keys have a prefix',
  operands: [{ name: 'PREFIX', optional: true }],
  options: [
    { name: 'limit', value: 'N', summary: 'stop after this many entries' },
    { name: 'keys', summary: 'print only the keys' },
    { name: 'from', value: 'KEY', isData: true, summary: 'begin with this key' },
    { name: 'to', value: 'KEY', isData: true, summary: 'end before this key' },
    {
      name: 'after',
      value: 'KEY',
      isData: true,
      summary: 'continue after this key of an earlier scan',
    },
    {
      name: 'order',
      value: 'ORDER',
      summary: 'partition: as stored, which is faster (default); key: by the bytes of the keys',
      choices: ORDERS,
    },
    { name: 'page-size', value: 'N', summary: `entries per request, 1 to ${PAGE_SIZE_MAX}` },
  ],
  examples: ['scan', 'scan user: --limit 10', 'scan --keys --order key --from b --to c'],
  notes:
    'Prints one entry per line: key, tab, value. By default they are ordered by partition, then by key. ' +
    'A scan may or may not include writes that are made while it runs.',
  takesConsistency: true,
  takesKeyspace: true,
  async run(call) {
    const { input, print } = call
    const limit = input.wholeNumber('limit', 1, Number.MAX_SAFE_INTEGER) ?? Infinity
    const options = scanOptions(call, limit)
    const client = await call.connect()
    let count = 0
    if (input.flag('keys')) {
      for await (const bytes of client.keys(options)) {
        const key = textOrBytes(bytes)
        await print(renderValue(key), { key: toJson(key) })
        if (++count >= limit) break
      }
      noteOnPattern(call, count)
      return 'found'
    }
    for await (const entry of client.scan(options)) {
      const key = textOrBytes(entry.key)
      const { text, json } = showValue(entry)
      await print(`${renderValue(key)}\t${text}`, { key: toJson(key), ...json })
      if (++count >= limit) break
    }
    noteOnPattern(call, count)
    return 'found'
  },
}

/** If a prefix that ends in * finds nothing, tells the user that a prefix is not a pattern. */
function noteOnPattern({ input, note }: VerbCall, count: number): void {
  const prefix = input.operands[0]
  if (count > 0 || typeof prefix !== 'string' || !prefix.endsWith('*')) return
  note(`no key begins with ${renderValue(prefix)}; a prefix is not a pattern, so omit the *`)
}

function scanOptions({ input, request }: VerbCall, limit: number): ScanRequest {
  const prefix = input.operands[0]
  const order = input.choice('order', ORDERS)
  const asked = input.wholeNumber('page-size', 1, PAGE_SIZE_MAX)
  // Do not fetch more than the limit.
  const pageSize = limit < (asked ?? PAGE_SIZE_MAX) ? limit : asked
  return {
    ...request,
    keyEncoding: 'buffer',
    ...(prefix === undefined ? {} : { prefix }),
    ...(order === undefined ? {} : { order }),
    ...boundsOf(input),
    ...(pageSize === undefined ? {} : { pageSize }),
  }
}

function boundsOf(input: VerbInput): Pick<ScanRequest, 'from' | 'to' | 'after'> {
  const [from, to, after] = [input.data('from'), input.data('to'), input.data('after')]
  return {
    ...(from === undefined ? {} : { from }),
    ...(to === undefined ? {} : { to }),
    ...(after === undefined ? {} : { after }),
  }
}
