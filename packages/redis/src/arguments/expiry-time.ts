import { EXPIRY_MS_MAX, parseInteger, refusal } from '@cassiopeia/protocol'

/**
 * The unit of a time, named like SET's options: seconds or milliseconds, from now or since 1970.
 */
export type TimeUnit = 'EX' | 'PX' | 'EXAT' | 'PXAT'

const INTEGER_MAX = 2n ** 63n - 1n
const INTEGER_MIN = -(2n ** 63n)

/**
 * Parses the time at which a key expires. Pure.
 *
 * @param command The command's name in lower case, for the error message.
 * @returns milliseconds since the Unix epoch, at most `EXPIRY_MS_MAX`; negative before 1970.
 * @throws ReplyError if the text is not an integer, or if the time does not fit into 64 bits.
 */
export function parseExpiryMs(
  text: Buffer,
  unit: TimeUnit,
  wallMs: number,
  command: string,
): number {
  const isSeconds = unit === 'EX' || unit === 'EXAT'
  const isRelative = unit === 'EX' || unit === 'PX'
  const ms = parseInteger(text) * (isSeconds ? 1000n : 1n)
  const expiryMs = ms + (isRelative ? BigInt(Math.floor(wallMs)) : 0n)
  if (ms < INTEGER_MIN || expiryMs > INTEGER_MAX || ms > INTEGER_MAX) throw invalidTime(command)
  return Math.min(Number(expiryMs), EXPIRY_MS_MAX)
}

/** Like `parseExpiryMs`, for commands that refuse zero and negative times. */
export function parsePositiveExpiryMs(
  text: Buffer,
  unit: TimeUnit,
  wallMs: number,
  command: string,
): number {
  if (parseInteger(text) <= 0n) throw invalidTime(command)
  return parseExpiryMs(text, unit, wallMs, command)
}

function invalidTime(command: string): Error {
  return refusal(`invalid expire time in '${command}' command`)
}
