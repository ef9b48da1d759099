import {
  CassioError,
  ConsistencyLevel,
  EXPIRY_MS_MAX,
  type TouchParams,
  type TouchResult,
} from '@cassiopeia/protocol'
import { parseKey } from '../../replication/coordinator/explainer'
import type { KeyService } from '../../services/keys/key-service'

/**
 * Changes or removes the expiry of a key, and keeps its value. This is the SDK's `touch`. It uses
 * `KeyService.update`, so concurrent writes are not lost.
 *
 * @throws CassioError as reads and writes do.
 */
export async function touch(
  keyService: KeyService,
  params: unknown,
  wallMs: number,
  deadlineMs: number,
): Promise<TouchResult> {
  const key = parseKey(params)
  const { level, ttlMs, expiresAtMs } = params as Partial<TouchParams>
  const isTime = (ms: unknown) => ms === undefined || (Number.isInteger(ms) && Number(ms) > 0)
  if (!Object.hasOwn(ConsistencyLevel, String(level)) || !isTime(ttlMs) || !isTime(expiresAtMs)) {
    throw new CassioError('CASSIO_INVALID', 'the request names no level, or no time')
  }
  const wantedMs = ttlMs === undefined ? expiresAtMs : wallMs + ttlMs
  const expiryMs = wantedMs === undefined ? 0 : Math.min(wantedMs, EXPIRY_MS_MAX)
  const isExpired = expiryMs !== 0 && expiryMs <= wallMs
  const found = await keyService.update(
    key,
    (value) => {
      if (value === undefined) return { reply: false }
      if (isExpired) return { next: null, reply: true }
      return value.expiryMs === expiryMs
        ? { reply: true }
        : { next: { ...value, expiryMs }, reply: true }
    },
    { level: ConsistencyLevel[level!], mayRace: true, mayBeIdle: true, deadlineMs },
  )
  return { found }
}
