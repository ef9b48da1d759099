import {
  CassioError,
  ConsistencyLevel,
  EXPIRY_MS_MAX,
  stampMs,
  type TouchParams,
  type TouchResult,
} from '@cassiopeia/protocol'
import { parseKey } from '../../replication/coordinator/explainer'
import type { KeyOperation } from '../../services/keys/key-operation'
import type { NodeContext } from '../../services/keys/node-context'
import { commitAtLevel } from './commit-level'

/** The same `ttlMs` through two nodes may give expiries that differ by this much. */
const CLOCK_SKEW_MS = 1_000

/**
 * Changes or removes the expiry of a key, and keeps its value. This is the SDK's `touch`. It uses
 * `KeyService.update`, so concurrent writes are not lost.
 *
 * A repeated call does not shorten the life of a value that was written since its first attempt.
 * That value may be the work of a client that has seen the first attempt's effect.
 *
 * @throws CassioError as reads and writes do.
 */
export async function touch(
  node: Pick<NodeContext, 'keyService' | 'coordinator' | 'wallMs'>,
  params: unknown,
  deadlineMs: number,
): Promise<TouchResult> {
  const key = parseKey(params)
  const { level, ttlMs, expiresAtMs, sinceMs } = params as Partial<TouchParams>
  const isTime = (ms: unknown) => ms === undefined || (Number.isInteger(ms) && Number(ms) > 0)
  if (!Object.hasOwn(ConsistencyLevel, String(level)) || !isTime(ttlMs) || !isTime(expiresAtMs)) {
    throw new CassioError('CASSIO_INVALID', 'the request names no level, or no time')
  }
  const change: KeyOperation<boolean> = (value) => {
    if (value === undefined) return { reply: false }
    const wallMs = node.wallMs()
    const wantedMs = ttlMs === undefined ? expiresAtMs : wallMs + ttlMs
    const expiryMs = wantedMs === undefined ? 0 : Math.min(wantedMs, EXPIRY_MS_MAX)
    const isShorter = (expiryMs || Infinity) < (value.expiryMs || Infinity)
    if (isShorter && sinceMs !== undefined && mayBeSince(value.stamp, sinceMs)) {
      const isAlike = ttlMs !== undefined && Math.abs(value.expiryMs - expiryMs) <= CLOCK_SKEW_MS
      if (isAlike) return { reply: true }
      const message = 'the key has changed, and an earlier attempt may have been carried out'
      const advice = 'Read the key, and touch it again if it is the value that you meant.'
      throw new CassioError('CASSIO_TIMEOUT', message, {
        applied: 'unknown',
        isFinal: true,
        advice,
      })
    }
    if (expiryMs !== 0 && expiryMs <= wallMs) return { next: null, reply: true }
    return value.expiryMs === expiryMs
      ? { reply: true }
      : { next: { ...value, expiryMs }, reply: true }
  }
  const options = { level: ConsistencyLevel[level!], mayBeIdle: true, deadlineMs }
  // A repeated call finds nothing if its first attempt has deleted the key.
  const mayHaveChanged = (found: boolean) => found || sinceMs !== undefined
  const run = () => node.keyService.update(key, change, options)
  return { found: await commitAtLevel(node, { key, level, deadlineMs, mayHaveChanged }, run) }
}

/** The stamp is empty if the same transaction has changed the key: see `FoundValue`. */
function mayBeSince(stamp: Buffer, sinceMs: number): boolean {
  return stamp.length === 0 || stampMs(stamp, 0) >= sinceMs
}
