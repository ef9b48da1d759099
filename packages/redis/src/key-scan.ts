import { type ClientKeyspace, PAGE_CELLS_MAX } from '@cassiopeia/kv'
import { partitionOfKey } from '@cassiopeia/placement'
import {
  CassioError,
  cellKey,
  cellSize,
  consistencyName,
  isKeyspaceKey,
  type ScanCursor,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import { Glob } from './arguments/glob'
import { COUNT_MAX } from './arguments/scan-options'
import { ReplySizeLimit } from './key-batch'
import type { RespSession } from './resp-session'

/**
 * While a scan is still within its first partition, each further page is this many times larger
 * than the previous page.
 */
const PARTIAL_GROWTH = 8

/** The keys of consecutive whole partitions, as clients see them. */
export interface KeyRange {
  readonly keys: readonly Buffer[]
  /** The partition at which to continue, relative to the keyspace's first; 0 at the end. */
  readonly next: number
}

/**
 * Reads the keys of one or more whole partitions, beginning with the partition `from`. A
 * partition's number is therefore enough to continue, on any node. Only keys that the client may
 * read are returned.
 *
 * @param count Roughly how many keys are wanted. The result may be empty. It may also be much
 * larger, because a partition is never split.
 * @param start Returns only keys that begin with these bytes.
 * @throws CassioError as reads do.
 */
export function scanKeys(
  session: RespSession,
  keyspace: ClientKeyspace,
  from: number,
  count: number,
  start?: Buffer,
): Promise<KeyRange> {
  return ReplySizeLimit.around(session, (budget) =>
    scanWithin(budget, session, keyspace, from, count, start),
  )
}

async function scanWithin(
  budget: ReplySizeLimit,
  session: RespSession,
  keyspace: ClientKeyspace,
  from: number,
  count: number,
  start: Buffer | undefined,
): Promise<KeyRange> {
  const { partitionBits } = session.gateway.node.view.table
  const first = keyspace.number * 2 ** partitionBits
  const keys: Buffer[] = []
  let cursor: ScanCursor = { partition: first + from }
  // Ask for one extra key: a full page does not show whether its last partition is complete.
  let limit = count + 1
  for (;;) {
    const next = await readPage(session, keyspace, start, cursor, limit, (key) => {
      budget.take(key.length)
      keys.push(key)
    })
    // The partition in which the page ends is incomplete. Earlier ones are complete.
    const wholeTo = next?.partition ?? first + 2 ** partitionBits
    if (next === undefined || wholeTo > first + from) {
      while (keys.length > 0 && partitionOfKey(keys.at(-1)!, partitionBits) >= wholeTo) keys.pop()
      const named = keyspace.id === 0 ? keys : keys.map((key) => withoutKeyspace(key))
      return { keys: named, next: wholeTo % 2 ** partitionBits }
    }
    cursor = next
    limit *= PARTIAL_GROWTH
  }
}

/** Visits the whole keys of one page. Returns where to continue; undefined at the end. */
async function readPage(
  { gateway, login, level }: RespSession,
  keyspace: ClientKeyspace,
  start: Buffer | undefined,
  cursor: ScanCursor,
  limit: number,
  visit: (key: Buffer) => void,
): Promise<ScanCursor | undefined> {
  const { permissions } = login
  keyspace.check()
  if (keyspace.id === 0 && start !== undefined && isKeyspaceKey(start)) return undefined
  const prefix = keyspace.id === 0 ? start : keyspace.wholePrefix(start ?? Buffer.alloc(0))
  // A prefix that the caller may not read gives an empty result. But if the caller may read nothing
  // at all in this keyspace, the scan below refuses the request.
  const isOutside = prefix !== undefined && permissions.readableWithin(prefix).isEmpty
  if (isOutside && !permissions.readableWithin(keyspace.prefix).isEmpty) return undefined
  const params = { ...cursor, level: consistencyName(level), keysOnly: true, packed: true }
  const { cells, next } = await gateway.node.scan(
    { ...params, ...(prefix && { prefix }), limit: Math.min(limit, PAGE_CELLS_MAX) },
    gateway.deadlineMs,
    login,
  )
  for (let at = 0; at < cells.length; at += cellSize(cells, at)) visit(cellKey(cells, at))
  return next
}

/** Visits all keys of a keyspace that begin with `prefix`. Throws if the client disconnects. */
export async function forAllKeys(
  session: RespSession,
  keyspace: ClientKeyspace,
  prefix: Buffer | undefined,
  visit: (key: Buffer) => void,
): Promise<void> {
  const { partitionBits } = session.gateway.node.view.table
  const visitNamed = keyspace.id === 0 ? visit : (key: Buffer) => visit(withoutKeyspace(key))
  let cursor: ScanCursor | undefined = { partition: keyspace.number * 2 ** partitionBits }
  while (cursor !== undefined) {
    cursor = await readPage(session, keyspace, prefix, cursor, COUNT_MAX, visitNamed)
    if (session.closed) throw new CassioError('CASSIO_CLOSED', 'the client has disconnected')
  }
}

/** Runs KEYS. */
export async function listKeys(
  session: RespSession,
  [pattern]: Buffer[],
  keyspace: ClientKeyspace = session.keyspace,
): Promise<Buffer[]> {
  const glob = new Glob(pattern!)
  return ReplySizeLimit.around(session, async (budget) => {
    const found: Buffer[] = []
    await forAllKeys(session, keyspace, glob.prefix, (key) => {
      if (!glob.matches(key)) return
      budget.take(key.length)
      // Without a copy, each key would keep its whole page in memory.
      found.push(Buffer.from(key))
    })
    return found
  })
}
