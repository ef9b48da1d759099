import { type ConsistencyCode, consistencyName, type TouchParams } from '@cassiopeia/protocol'
import { checkNames, expiresAtOf, levelOf, type ReadOptions, ttlOf } from '../call-options'

/** Options of `touch`. Give either `ttlMs` or `expiresAtMs`. */
export interface TouchOptions extends ReadOptions {
  /** Milliseconds from now until the value expires, 1 to 2^47, or `Infinity` for never. */
  readonly ttlMs?: number | undefined
  /** An alternative to `ttlMs`: the expiry in milliseconds since the Unix epoch, 1 to 2^48 - 1. */
  readonly expiresAtMs?: number | undefined
}

const NAMES: ReadonlySet<string> = new Set<keyof TouchOptions>([
  ...(['consistency', 'timeoutMs', 'signal'] as const),
  ...(['ttlMs', 'expiresAtMs'] as const),
])

/**
 * @throws TypeError when neither `ttlMs` nor `expiresAtMs` is given, and for unknown options;
 * RangeError for a time outside its limits.
 */
export function touchParams(key: Buffer, options: TouchOptions, defaultLevel: number): TouchParams {
  checkNames(options, NAMES)
  const level = consistencyName(levelOf(options, defaultLevel) as ConsistencyCode)
  const expiresAtMs = expiresAtOf(options)
  if (expiresAtMs !== undefined) return { key, level, expiresAtMs }
  if (options.ttlMs === undefined) {
    throw new TypeError('give ttlMs or expiresAtMs; with ttlMs: Infinity the value never expires')
  }
  if (options.ttlMs === Number.POSITIVE_INFINITY) return { key, level }
  return { key, level, ttlMs: ttlOf(options, false)! }
}
