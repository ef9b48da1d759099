import { CassioError } from '@cassiopeia/protocol'
import type { Stamper } from '../../base/clock/stamper'
import type { Login } from '../../cluster/access/login'
import { isStamp } from '../../services/keys/serial-call'

type Fields = Readonly<Record<string, unknown>>

/**
 * Checks the names (unique ids) of the atomic operations in a call. A name begins with a time that
 * later stamps must exceed, so that time must not be far ahead: see `Stamper.isTooFarForUser`.
 * @throws CassioError CASSIO_STAMP_AHEAD
 */
export function checkNames(
  { permissions }: Login,
  params: unknown,
  stamper: Pick<Stamper, 'isTooFarForUser'>,
): void {
  if (permissions.isRoot) return
  const { token, command, isRepeat } = (params ?? {}) as Fields
  const queriedName = (command as Fields | undefined)?.token
  const names = [token, queriedName].filter(isStamp)
  if (!names.some((name) => stamper.isTooFarForUser(Buffer.from(name, 'hex'), 0))) return
  const applied = isRepeat === true || queriedName !== undefined ? 'unknown' : 'none'
  const message = "the operation's name is too far ahead of this node's clock"
  throw new CassioError('CASSIO_STAMP_AHEAD', message, { applied })
}
