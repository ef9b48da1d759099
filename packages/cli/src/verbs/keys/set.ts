import type { WriteReceipt } from '@cassiopeia/client'
import { invalid } from '@cassiopeia/protocol'
import { toJson } from '../../output/value'
import type { TextOrBytes } from '../../shell/parse'
import type { WriteRequest } from '../client'
import type { Verb, VerbCall, VerbInput, VerbOption, VerbOutcome } from '../verb'
import { parseJsonWord, parseTypedValue, VALUE_TYPES, type ValueType } from './typed-value'

const WRITE_OPTIONS: readonly VerbOption[] = [
  { name: 'receipt', summary: 'also print the stamp and the number of replicas that acknowledged' },
  {
    name: 'timestamp',
    value: 'STAMP',
    summary: 'write with this stamp, to repeat a write that timed out without applying it twice',
  },
]

const CONDITIONS: readonly VerbOption[] = [
  {
    name: 'if-stamp',
    value: 'STAMP',
    summary: "only if this is the stamp of the key's last change",
  },
  {
    name: 'fence',
    value: 'NUMBER',
    summary: 'only if no later holder of the lock has written the key',
  },
]

const SET_OPTIONS: readonly VerbOption[] = [
  { name: 'if-absent', summary: 'only if the key has no value' },
  { name: 'if-present', summary: 'only if the key has a value' },
  ...CONDITIONS,
  { name: 'ttl', value: 'DURATION', summary: 'time to live: 500ms, 60s, 1h30m, 7d, or never' },
  {
    name: 'as',
    value: 'TYPE',
    summary: 'type of the value: text, json, bytes or base64 (default text)',
    choices: VALUE_TYPES,
  },
  ...WRITE_OPTIONS,
]

export const set: Verb = {
  name: 'set',
  summary: 'store a value for a key',
  operands: [{ name: 'KEY' }, { name: 'VALUE', optional: true }],
  options: [
    ...SET_OPTIONS,
    { name: 'file', value: 'PATH', summary: 'read the value from a file, by default as bytes' },
  ],
  examples: [
    'set ryan jiang',
    'set "user 7" --as json \'{"name":"Ada"}\'',
    'set session:9 open --ttl 30m --consistency ALL',
    'set photo --file portrait.jpg',
  ],
  notes:
    'A value is text, unless --as is given. --json makes the answer JSON; only directly before ' +
    'the value does it also imply --as json. The verb prints OK once the replicas that ' +
    '--consistency requires have the value in their commit logs.',
  takesConsistency: true,
  takesKeyspace: true,
  isWrite: true,
  async run(call) {
    const key = call.input.operands[0]!
    const value = await readSetValue(call)
    const options = writeOptions(call)
    const client = await call.connect()
    return printReceipt(call, key, await client.set(key, value, options))
  },
}

async function readSetValue(call: VerbCall): Promise<unknown> {
  const { input, readFile } = call
  const path = input.text('file')
  const given = input.operands[1]
  if ((path === undefined) === (given === undefined)) {
    throw invalid('set needs either a VALUE or --file PATH')
  }
  const type = input.choice('as', VALUE_TYPES) ?? (path === undefined ? undefined : 'bytes')
  if (path === undefined) return parseOperand(call, 1, type)
  const bytes = await readFile(path).catch((error: Error) => {
    throw invalid(`--file: ${error.message}`)
  })
  return parseTypedValue(bytes, type)
}

function parseOperand(
  { input, note }: VerbCall,
  index: number,
  type: ValueType | undefined,
): unknown {
  const given = input.operands[index]!
  if (type !== undefined || !input.flag('json')) return parseTypedValue(given, type)
  if (input.isBefore('json', index)) return parseJsonWord(given)
  // Existing scripts store text this way, so the value cannot be parsed or refused.
  if (typeof given === 'string' && /^\s*[[{]/.test(given)) {
    const warning = 'the value is stored as text: add --as json to parse it, or --as text'
    note(`warning: ${warning}`, { warning })
  }
  return given
}

export const mset: Verb = {
  name: 'mset',
  summary: 'store values for several keys',
  operands: [{ name: 'KEY' }, { name: 'VALUE' }, { name: 'KEY VALUE', optional: true, many: true }],
  options: SET_OPTIONS,
  examples: ['mset a 1 b 2 c 3', 'mset user:1 Ada user:2 Grace --ttl 7d'],
  notes: 'Each key is written separately: if one write fails, others may have succeeded.',
  takesConsistency: true,
  takesKeyspace: true,
  isWrite: true,
  async run(call) {
    const { input } = call
    if (input.operands.length % 2 !== 0) {
      throw invalid(`the last key has no value: ${input.operands.length} words are not pairs`)
    }
    const type = input.choice('as', VALUE_TYPES)
    const entries: [TextOrBytes, unknown][] = []
    for (let i = 0; i < input.operands.length; i += 2) {
      entries.push([input.operands[i]!, parseOperand(call, i + 1, type)])
    }
    const options = writeOptions(call)
    const client = await call.connect()
    const receipts = await client.setMany(entries, options)
    let outcome: VerbOutcome = 'found'
    for (const [i, receipt] of receipts.entries()) {
      if ((await printReceipt(call, entries[i]![0], receipt)) === 'missing') outcome = 'missing'
    }
    return outcome
  },
}

export const del: Verb = {
  name: 'del',
  summary: 'delete keys',
  operands: [{ name: 'KEY', many: true }],
  options: [...CONDITIONS, ...WRITE_OPTIONS],
  examples: ['del ryan', 'del a b c --consistency ALL'],
  notes: 'Prints OK for each key, whether or not it had a value.',
  takesConsistency: true,
  takesKeyspace: true,
  isWrite: true,
  async run(call) {
    const options = writeOptions(call)
    const client = await call.connect()
    let outcome: VerbOutcome = 'found'
    for (const key of call.input.operands) {
      const receipt = await client.del(key, options)
      if ((await printReceipt(call, key, receipt)) === 'missing') outcome = 'missing'
    }
    return outcome
  },
}

function writeOptions({ input, request }: VerbCall): WriteRequest {
  const ttlMs = input.ttlMs()
  const timestamp = input.text('timestamp')
  const [ifStamp, fence] = [input.text('if-stamp'), input.text('fence')]
  return {
    ...request,
    ...(ttlMs === undefined ? {} : { ttlMs }),
    ...(timestamp === undefined ? {} : { timestamp }),
    ...(input.flag('if-absent') && { ifAbsent: true }),
    ...(input.flag('if-present') && { ifPresent: true }),
    ...(ifStamp !== undefined && { ifStamp }),
    ...(fence !== undefined && { fence: parseFence(fence) }),
  }
}

function parseFence(text: string): bigint {
  if (/^\d{1,20}$/.test(text)) return BigInt(text)
  throw invalid(`--fence must be the whole number that a lock prints, not ${JSON.stringify(text)}`)
}

/** @returns 'missing' when a condition did not hold. */
async function printReceipt(
  { input, print }: VerbCall,
  key: TextOrBytes,
  receipt: WriteReceipt,
): Promise<VerbOutcome> {
  const { stamp, acknowledged, required, superseded, applied, current } = receipt
  if (applied !== undefined) {
    const now = current && { value: toJson(current.value), stamp: current.stamp }
    const found = current === undefined ? 'it has no value' : `its stamp is ${current.stamp}`
    const json = { key: toJson(key), applied, stamp, ...(now && { current: now }) }
    await print(applied ? renderReceipt(receipt, input) : `(not done: ${found})`, json)
    return applied ? 'found' : 'missing'
  }
  const json = { key: toJson(key), stamp, acknowledged, required, superseded }
  await print(renderReceipt(receipt, input), json)
  return 'found'
}

function renderReceipt(receipt: WriteReceipt, input: VerbInput): string {
  const details: string[] = []
  if (input.flag('receipt')) {
    const { stamp, acknowledged, required, applied } = receipt
    const counts = `, ${acknowledged} acknowledged, ${required} required`
    details.push(`stamp ${stamp}${applied === undefined ? counts : ''}`)
  }
  if (receipt.superseded) details.push('superseded: the key already has a newer version')
  return details.length === 0 ? 'OK' : `OK (${details.join('; ')})`
}
