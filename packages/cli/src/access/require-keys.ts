import { CassioError, keyspaceByName, Permissions } from '@cassiopeia/protocol'
import { renderGrant } from '../output/access'
import { renderValue } from '../output/value'
import type { TextOrBytes } from '../shell/parse'
import type { VerbCall } from '../verbs/verb'

/**
 * Checks that the user may use all keys with a prefix, for commands that must cover them all. Nodes
 * limit a scan to the readable keys, so an export would otherwise be silently incomplete.
 *
 * @param kind 'write' includes reading.
 * @param given The prefix.
 * @param what The command or option that the error message names.
 * @returns the user's permissions.
 * @throws CassioError CASSIO_FORBIDDEN
 */
export async function requireKeys(
  call: VerbCall,
  kind: 'read' | 'write',
  given: TextOrBytes,
  what = call.input.verb.name,
): Promise<Permissions> {
  const { consistency: _, ...options } = call.request
  const whoami = await (await call.connect()).access.whoami(options)
  if (whoami.isRoot) return Permissions.ROOT
  const { keyspace } = call
  const id = keyspace && keyspaceByName(call.client.clusterMap(), keyspace)!.id
  const permissions = id ? Permissions.of(whoami).inKeyspace(id) : Permissions.of(whoami)
  const prefix = Buffer.from(given)
  if (permissions.mayRead(prefix) && (kind === 'read' || permissions.mayWrite(prefix))) {
    return Permissions.of(whoami)
  }
  const who = `${whoami.tokenId === undefined ? '' : 'this token of '}the user ${whoami.user}`
  const keys = prefix.length === 0 ? 'keys' : `keys that begin with ${renderValue(given)}`
  const message = `${what} covers all ${keys}, but ${who} may not ${kind} them all`
  const advice =
    'Choose a prefix that `cassio whoami` lists, or let an administrator type: ' +
    `cassio grant ${whoami.user} ${renderGrant({ kind, prefix, ...(keyspace && { keyspace }) })}`
  throw new CassioError('CASSIO_FORBIDDEN', message, { advice })
}
