import { CassioError } from '@cassiopeia/protocol'

/** @throws CassioError CASSIO_INVALID unless `given` is from one second to `maxMs`. */
export function parseDurationMs(given: unknown, subject: string, maxMs: number): number {
  if (typeof given === 'number' && given >= 1_000 && given <= maxMs) return given
  const max = maxMs < 3_600_000 ? `${maxMs / 60_000} minutes` : `${maxMs / 3_600_000} hours`
  throw new CassioError('CASSIO_INVALID', `${subject} lasts from 1 second to ${max}`)
}
