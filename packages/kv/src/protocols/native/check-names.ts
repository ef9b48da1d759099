import { CassioError } from '@cassiopeia/protocol'
import type { Stamper } from '../../base/clock/stamper'
import type { Login } from '../../cluster/access/login'
import { isStamp } from '../../services/keys/serial-call'

type Fields = Readonly<Record<string, unknown>>

/**
 * Checks the names (unique ids) of the atomic operations in a call. Each name begins with a time,
 * and later stamps must exceed that time. So it must not be far ahead of this node's clock.
 * @throws CassioError CASSIO_STAMP_AHEAD; see `Stamper.isTooFarForUser`.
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
