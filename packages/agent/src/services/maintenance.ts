import type { CassioClient, Mirror } from '@cassiopeia/client'
import type { Logger } from '@cassiopeia/env'
import { type CassioError, KEY_KINDS } from '@cassiopeia/protocol'
import { refuseProblems, serviceProblems } from '../catalog/records'
import { LASTING } from '../lasting'
import type { LocalServices } from './local-services'

/**
 * A service is in maintenance on a host while the key `maintenance/NAME/HOST` exists. The key is
 * not under a lease, so it outlasts restarts. The process that registers the service watches the
 * whole prefix instead of its own key, because nodes accept only a limited number of different
 * watches.
 */
export const MAINTENANCE_PREFIX: string = KEY_KINDS.maintenance.prefix

/**
 * @param reason Undefined ends the maintenance.
 * @throws CassioError CASSIO_INVALID, and the errors of writes.
 */
export async function setMaintenance(
  client: Pick<CassioClient, 'set' | 'del' | 'scan'>,
  { name, host }: { readonly name: string; readonly host: string },
  reason: string | undefined,
): Promise<void> {
  refuseProblems(problemsOf(name, host, reason))
  const key = `${MAINTENANCE_PREFIX}${name}/${host}`
  if (reason !== undefined) return void (await client.set(key, reason, LASTING))
  await client.del(key)
  try {
    // Service names ignore letter case, so also delete the keys that differ only in case.
    for await (const { key: other } of client.scan({ prefix: MAINTENANCE_PREFIX })) {
      const [, otherName = '', ...rest] = other.split('/')
      const isSame = otherName.toLowerCase() === name.toLowerCase() && rest.join('/') === host
      if (isSame) await client.del(other)
    }
  } catch (error) {
    if ((error as CassioError).code !== 'CASSIO_FORBIDDEN') throw error
  }
}

/** Whether `reason` is valid as the maintenance reason in a service's record. */
export function isReason(reason: unknown): reason is string {
  return typeof reason === 'string' && problemsOf('x', 'x', reason).length === 0
}

/** Applies this host's maintenance keys to its services, then calls `services.open()`. */
export async function followMaintenance(
  mirror: Pick<Mirror, 'changes'>,
  services: LocalServices,
  logger: Logger,
): Promise<void> {
  try {
    for await (const event of mirror.changes()) {
      if (event.type === 'ready') {
        services.open()
        continue
      }
      const [, name, host] = event.key.split('/')
      if (host !== services.identity.host) continue
      if (event.type === 'delete') services.maintainAll(name!, undefined)
      else services.maintainAll(name!, isReason(event.value) ? event.value : '')
    }
  } catch (error) {
    const reason = (error as Error).message
    logger.info(`cassio service --maintenance has no effect here`, { reason })
    services.open()
  }
}

function problemsOf(name: string, host: string, reason: string | undefined): string[] {
  const rest = { id: 'x', address: 'x', port: 0, tags: [], meta: {}, status: 'maintenance' }
  return serviceProblems({ ...rest, name, host, reason })
}
