/** The name under which Sentinel clients ask for the master. Most of them use it by default. */
export const MASTER_NAME = 'mymaster'

/** The channels and patterns to which client libraries subscribe on a Sentinel. */
const NAMES: ReadonlySet<string> = new Set([
  ...['+switch-master', 'switch-master', '+sdown', '[-+]sdown', '[-+]odown'],
  ...['+slave', '+slave-reconf-done', '+replica-reconf-done', '+sentinel'],
  ...['-sdown', '+odown', '-odown', '+reboot'],
  ...['+elected-leader', '+reset-master', '+role-change', '+convert-to-slave'],
  ...['failover-end', 'failover-end-for-timeout', 'fix-slave-config'],
])
const NAME_BYTES_MAX = Math.max(...[...NAMES].map(({ length }) => length))

/**
 * Whether a channel or pattern belongs to Sentinel. Every user may subscribe to it. Only root may
 * publish there, because a message sends clients, with their passwords, to any address.
 */
export function isSentinelChannel(name: Buffer | string): boolean {
  return name.length <= NAME_BYTES_MAX && NAMES.has(name.toString('latin1'))
}
