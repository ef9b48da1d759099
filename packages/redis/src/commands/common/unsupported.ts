import { ownRefusal } from '@cassiopeia/protocol'
import type { ReplyError } from '../../protocol/reply'

/** Commands of Redis 7 that do not make sense here, or are not implemented yet. */
const UNSUPPORTED: ReadonlySet<string> = new Set(
  (
    'asking bgrewriteaof bgsave cluster debug dump failover fcall fcall_ro geoadd ' +
    'geodist geohash geopos georadius georadius_ro georadiusbymember ' +
    'georadiusbymember_ro geosearch geosearchstore lastsave latency lcs lolwut migrate ' +
    'module monitor pfadd pfcount pfdebug pfmerge pfselftest psync readonly ' +
    'readwrite replconf replicaof restore restore-asking save shutdown slaveof ' +
    'spublish ssubscribe sunsubscribe swapdb sync wait waitaof'
  ).split(' '),
)

/**
 * Returns the error for a Redis command that this server lacks. Pure.
 *
 * @param name In lower case.
 * @returns undefined for a command that Redis does not have either.
 */
export function unsupported(name: string): ReplyError | undefined {
  const shown = name.toUpperCase()
  if (!UNSUPPORTED.has(name)) return undefined
  return ownRefusal(`${shown} is not supported by Cassiopeia`)
}
