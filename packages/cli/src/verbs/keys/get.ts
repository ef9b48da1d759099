import type { Entry } from '@cassiopeia/client'
import { type CassioError, invalid, omittedError } from '@cassiopeia/protocol'
import { renderStamp } from '../../output/explain'
import { formatDuration } from '../../output/units'
import { renderValue, toJson } from '../../output/value'
import type { Verb, VerbCall, VerbOutcome } from '../verb'

export const NOT_FOUND = '(not found)'

export const get: Verb = {
  name: 'get',
  summary: 'print the value of a key',
  operands: [{ name: 'KEY' }],
  options: [
    { name: 'entry', summary: 'also print the stamp and the expiry time' },
    { name: 'raw', summary: 'print text or bytes exactly as stored, without a line end' },
  ],
  examples: ['get ryan', 'get ryan --consistency ONE', 'get "user 7" --entry'],
  notes:
    'Text is printed as a JSON string, bytes as b"…", and other values as in JavaScript. For a key ' +
    'without a value it prints (not found). A collection above 4 MiB is refused: use items.',
  takesConsistency: true,
  takesKeyspace: true,
  async run(call) {
    const client = await call.connect()
    const key = call.input.operands[0]!
    const entry = await client.getEntry(key, call.request).catch(async (error: CassioError) => {
      if (error.code !== 'CASSIO_VALUE_TOO_LARGE') throw error
      // The error recommends an SDK method. Throw an error that recommends the verb `items`
      // instead.
      for await (const { collection } of client.itemPages(key, { ...call.request, pageSize: 1 })) {
        if (collection !== undefined) throw omittedError(collection, 'the command items')
      }
      throw error
    })
    if (call.input.flag('raw')) return printRaw(call, entry)
    await printEntry(call, entry)
    return entry === undefined ? 'missing' : 'found'
  },
}

async function printRaw(call: VerbCall, entry: Entry | undefined): Promise<VerbOutcome> {
  if (entry === undefined) return 'missing'
  const { value } = entry
  if (typeof value !== 'string' && !Buffer.isBuffer(value)) {
    throw invalid('the value is neither text nor bytes; omit --raw, or use --json')
  }
  await call.printRaw(Buffer.from(value))
  return 'found'
}

async function printEntry({ input, print }: VerbCall, entry: Entry | undefined): Promise<void> {
  const key = toJson(input.operands[0])
  if (entry === undefined) {
    await print(NOT_FOUND, { key, found: false })
    return
  }
  const { value, stamp, expiresAtMs } = entry
  const expires = expiresAtMs === undefined ? null : new Date(expiresAtMs).toISOString()
  const lines = [renderValue(value)]
  if (input.flag('entry')) {
    lines.push(`stamp    ${renderStamp(stamp)}`, `expires  ${expires ?? 'never'}`)
  }
  await print(lines.join('\n'), { key, found: true, value: toJson(value), stamp, expires })
}

export const mget: Verb = {
  name: 'mget',
  summary: 'print the values of several keys, one per line',
  operands: [{ name: 'KEY', many: true }],
  options: [],
  examples: ['mget a b c'],
  notes:
    'The values are in the order of the keys. As a command it exits with 1 if a key has no value.',
  takesConsistency: true,
  takesKeyspace: true,
  async run({ connect, input, request, print }) {
    const client = await connect()
    const values = await client.getMany(input.operands, request)
    for (const [i, value] of values.entries()) {
      const key = toJson(input.operands[i])
      if (value === undefined) await print(NOT_FOUND, { key, found: false })
      else await print(renderValue(value), { key, found: true, value: toJson(value) })
    }
    return values.includes(undefined) ? 'missing' : 'found'
  },
}

export const exists: Verb = {
  name: 'exists',
  summary: 'check whether a key has a value',
  operands: [{ name: 'KEY' }],
  options: [],
  examples: ['exists ryan'],
  notes: 'Prints true or false. As a command it exits with 1 for false.',
  takesConsistency: true,
  takesKeyspace: true,
  async run({ connect, input, request, print }) {
    const client = await connect()
    const found = await client.has(input.operands[0]!, request)
    await print(String(found), { key: toJson(input.operands[0]), found })
    return found ? 'found' : 'missing'
  },
}

export const ttl: Verb = {
  name: 'ttl',
  summary: 'print how long until a value expires',
  operands: [{ name: 'KEY' }],
  options: [],
  examples: ['ttl session:9'],
  notes: 'For a value that never expires it prints (no expiry).',
  takesConsistency: true,
  takesKeyspace: true,
  async run({ connect, input, request, print }) {
    const client = await connect()
    const leftMs = await client.ttl(input.operands[0]!, request)
    const key = toJson(input.operands[0])
    if (leftMs === undefined) {
      await print(NOT_FOUND, { key, found: false })
      return 'missing'
    }
    const expires = Number.isFinite(leftMs)
    const left = expires ? formatDuration(leftMs) : '(no expiry)'
    await print(left, { key, found: true, ttlMs: expires ? leftMs : null })
    return 'found'
  },
}
