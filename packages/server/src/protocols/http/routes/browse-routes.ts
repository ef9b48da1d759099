import { PAGE_CELLS_MAX } from '@cassiopeia/kv'
import { partitionOfKey } from '@cassiopeia/placement'
import {
  afterPrefix,
  consistencyName,
  invalid,
  keyNotation,
  type ScanParams,
  unpackCells,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import type { Exchange } from '../exchange/exchange'
import { COLLECTION, jsonForm } from '../exchange/json-forms'
import type { Parameters, ParameterValues } from '../exchange/parameters'
import { type Route, route } from '../exchange/route'
import { type HttpServices, KEYSPACE, LEVEL, levelOf, TIMEOUT } from '../exchange/services'
import { beginsWith, folderOf, KEY_TYPES, type SurveyedKey, sumUp, surveyCell } from './key-survey'

const KEYS_READ_DEFAULT = 1_000
const ENTRIES_DEFAULT = 100
/** The maximum number of prefixes in `except`. Each key is compared with every prefix. */
const EXCEPTED_MAX = 16
const NO_BYTES = Buffer.alloc(0)

/** The parameters that select keys, shared by `/v1/browse` and `/v1/usage`. */
const SELECTION = {
  keyspace: KEYSPACE,
  prefix: { type: 'key', doc: 'Selects only keys that begin with this.' },
  except: { type: 'text', doc: 'Leaves out the keys with these prefixes, separated by commas.' },
  type: { type: 'choice', choices: KEY_TYPES, doc: 'Selects only keys of this type.' },
  separators: {
    type: 'key',
    doc: 'Each of these bytes ends the name of a folder, such as /:. Default: there are no folders.',
  },
  from: { type: 'text', doc: 'Continues at this cursor of an earlier answer.' },
  read: {
    type: 'integer',
    min: 1,
    max: PAGE_CELLS_MAX,
    doc: `How many keys the node reads at most. Default ${KEYS_READ_DEFAULT}. It stops early at 1 MiB.`,
  },
  consistency: LEVEL,
  timeout: TIMEOUT,
} as const satisfies Parameters

/** Where a scan continues. Its key has no keyspace prefix. */
interface Cursor {
  /** Counted from the keyspace's first partition. Always 0 when scanning in key order. */
  readonly partition: number
  /** The last key that was read; empty at the beginning of a partition. */
  readonly after: Buffer
  /** Whether `after` is a prefix whose keys are all skipped. Only used in key order. */
  readonly isPrefix: boolean
}

interface Page {
  /** How many keys were read, selected or not. */
  readonly read: number
  readonly keys: readonly SurveyedKey[]
  readonly next: Cursor | undefined
}

/**
 * `GET /v1/browse` and `GET /v1/usage`: keys by folder and type, and their sizes. Each request
 * reads one page of a scan, even if it selects few keys. So the caller can show progress and stop
 * at any time, and the node keeps no state.
 */
export function browseRoutes(services: HttpServices): readonly Route[] {
  const { node } = services
  const partitionCount = () => 2 ** node.view.table.partitionBits

  const browse = route({
    method: 'GET',
    path: '/v1/browse',
    summary: 'Reads one page of keys, and returns its folders and the selected keys',
    parameters: {
      ...SELECTION,
      order: {
        type: 'choice',
        choices: ['partition', 'key'],
        doc: 'key (default): by the bytes of the keys. partition: in stored order, which is faster, but has no folders.',
      },
      limit: {
        type: 'integer',
        min: 1,
        max: PAGE_CELLS_MAX,
        doc: `The maximum number of entries. Default ${ENTRIES_DEFAULT}.`,
      },
      'keys-only': { type: 'flag', doc: 'Omits the values.' },
    },
    answers: {
      200: {
        doc: 'The entries. An empty page need not be the last.',
        content: { 'application/json': ENTRIES },
      },
    },
    async run(exchange, parameters) {
      const { prefix = NO_BYTES, separators = NO_BYTES, limit = ENTRIES_DEFAULT } = parameters
      const isByKey = parameters.order !== 'partition'
      if (!isByKey && separators.length > 0) throw invalid('folders need order=key')
      const page = await readPage(exchange, parameters, isByKey)
      const entries: object[] = []
      let last: Cursor | undefined
      let { next } = page
      for (const each of page.keys) {
        if (last?.isPrefix && beginsWith(each.key, last.after)) continue
        if (entries.length === limit) {
          next = last
          break
        }
        const folder = folderOf(each.key, prefix.length, separators)
        const partition = isByKey ? 0 : partitionOf(exchange, each.key)
        last = { partition, after: folder ?? each.key, isPrefix: folder !== undefined }
        const entry = folder ? { folder: keyNotation(folder) } : entryOf(each, parameters)
        entries.push({ ...entry, cursor: formatCursor(last) })
      }
      // The next page skips the remaining keys of a folder that this page has returned.
      if (next !== undefined && last?.isPrefix && beginsWith(next.after, last.after)) next = last
      exchange.sendJson(200, { entries, read: page.read, cursor: next && formatCursor(next) })
    },
  })

  const usage = route({
    method: 'GET',
    path: '/v1/usage',
    summary: 'Reads one page of keys, and returns their number and size by folder',
    parameters: SELECTION,
    answers: {
      200: {
        doc: 'The sums of this page. The caller adds up those of all pages.',
        content: { 'application/json': SUMS },
      },
    },
    async run(exchange, parameters) {
      const { prefix = NO_BYTES, separators = NO_BYTES } = parameters
      const { keys, next } = await readPage(exchange, parameters, false)
      const { bytes, folders, largest } = sumUp(keys, prefix.length, separators)
      exchange.sendJson(200, {
        keys: keys.length,
        bytes,
        folders: folders.map((each) => ({ ...each, folder: keyNotation(each.folder) })),
        largest: largest.map((each) => ({ key: keyNotation(each.key), bytes: each.bytes })),
        progress: next === undefined ? 1 : next.partition / partitionCount(),
        cursor: next && formatCursor(next),
      })
    },
  })

  function partitionOf({ keyspace }: Exchange, key: Buffer): number {
    const partition = partitionOfKey(keyspace.wholePrefix(key), node.view.table.partitionBits)
    return partition % partitionCount()
  }

  async function readPage(
    exchange: Exchange,
    parameters: ParameterValues<typeof SELECTION>,
    isByKey: boolean,
  ): Promise<Page> {
    const { keyspace, login } = exchange
    const { type, read: limit = KEYS_READ_DEFAULT } = parameters
    const excepted = parseExcepted(parameters.except)
    const exceptedOf = (key: Buffer) => excepted.find((each) => beginsWith(key, each))
    const { partition, after, isPrefix } = parseCursor(parameters.from, partitionCount(), isByKey)
    const end = isPrefix ? afterPrefix(after) : undefined
    if (isPrefix && end === undefined) return { read: 0, keys: [], next: undefined }
    const first = isByKey ? 0 : keyspace.number * partitionCount()
    const prefix = keyspace.wholePrefix(parameters.prefix ?? NO_BYTES)
    const params: ScanParams = {
      partition: first + partition,
      ...(!isPrefix && after.length > 0 && { afterKey: keyspace.wholePrefix(after) }),
      ...(end && { from: keyspace.wholePrefix(end) }),
      ...(prefix.length > 0 && { prefix }),
      level: consistencyName(levelOf(exchange, parameters.consistency)),
      keysOnly: false,
      omitsLarge: true,
      packed: true,
      limit,
    }
    const method = isByKey ? 'scan-by-key' : 'scan'
    const read = () => node.scan(params, services.deadlineMs(parameters.timeout), login, method)
    const page = await services.readPage(exchange, read)
    const all = unpackCells(page.cells).map(surveyCell)
    const keys = all.filter((each) => (type ?? each.type) === each.type && !exceptedOf(each.key))
    if (page.next === undefined) return { read: all.length, keys, next: undefined }
    const lastKey = withoutKeyspace(page.next.afterKey ?? NO_BYTES)
    const skipped = isByKey ? exceptedOf(lastKey) : undefined
    const next: Cursor = {
      partition: isByKey ? 0 : page.next.partition - first,
      after: skipped ?? lastKey,
      isPrefix: skipped !== undefined,
    }
    return { read: all.length, keys, next }
  }

  return [browse, usage]
}

function entryOf(each: SurveyedKey, options: { readonly 'keys-only'?: boolean }): object {
  const { key, type, bytes, collection, kind, value, expiresAtMs, stamp } = each
  const hasValue = collection === undefined && options['keys-only'] !== true
  return {
    key: keyNotation(key),
    type,
    bytes,
    collection,
    ...(hasValue && { value: jsonForm().ofField(kind, value) }),
    ...(expiresAtMs > 0 && { expiresAtMs }),
    stamp,
  }
}

function parseExcepted(text = ''): readonly Buffer[] {
  const prefixes = text.split(',').filter((each) => each !== '')
  if (prefixes.length > EXCEPTED_MAX) throw invalid(`except has at most ${EXCEPTED_MAX} prefixes`)
  return prefixes.map((each) => Buffer.from(each))
}

function formatCursor({ partition, after, isPrefix }: Cursor): string {
  return `${partition}${isPrefix ? 'p' : 'k'}${after.toString('base64url')}`
}

/** An empty cursor means the beginning: clients that read pages in a loop begin with it. */
function parseCursor(text: string | undefined, partitions: number, isByKey: boolean): Cursor {
  const [, digits, kind, bytes] = /^(\d{1,7})([kp])([\w-]*)$/.exec(text || '0k') ?? []
  const [partition, isPrefix] = [Number(digits), kind === 'p']
  const isValid = isByKey ? partition === 0 : partition < partitions && !isPrefix
  if (!isValid) throw invalid('the cursor is not one that this route has returned in this order')
  return { partition, after: Buffer.from(bytes!, 'base64url'), isPrefix }
}

const NAME = { description: 'Text, or {"$bytes": BASE64}.' } as const
const COUNT = { type: 'integer' } as const
const BYTES = {
  ...COUNT,
  description: 'Of keys and values, in one replica, uncompressed.',
} as const
const CURSOR = { type: 'string', description: 'The `from` of the next page, if any.' }
const ENTRIES = Object.freeze({
  type: 'object',
  required: ['entries', 'read'],
  properties: {
    entries: {
      type: 'array',
      items: {
        type: 'object',
        description: 'A folder, or a key with its other fields.',
        required: ['cursor'],
        properties: {
          folder: NAME,
          key: NAME,
          type: { enum: KEY_TYPES },
          bytes: BYTES,
          value: { description: 'As in exports.' },
          collection: { ...COLLECTION, description: 'In place of the value of a collection.' },
          expiresAtMs: COUNT,
          stamp: { type: 'string' },
          cursor: { type: 'string', description: 'Continues after this entry.' },
        },
      },
    },
    read: { ...COUNT, description: 'How many keys were read, selected or not.' },
    cursor: CURSOR,
  },
})
const SUMS = Object.freeze({
  type: 'object',
  required: ['keys', 'bytes', 'folders', 'largest', 'progress'],
  properties: {
    keys: COUNT,
    bytes: BYTES,
    folders: {
      type: 'array',
      items: { type: 'object', properties: { folder: NAME, keys: COUNT, bytes: BYTES } },
    },
    largest: {
      type: 'array',
      description: 'The largest keys that lie in no folder.',
      items: { type: 'object', properties: { key: NAME, bytes: BYTES } },
    },
    progress: { type: 'number', description: 'The share of all partitions that has been read.' },
    cursor: CURSOR,
  },
})
