import { CASSANDRA_PORT, formatAddress, parseAddress, srvNameOf } from '@cassiopeia/protocol'
import { NODE_OPTION_TABLE } from '@cassiopeia/server'
import { isOn, splitList } from '../commands/node-flags'
import { configError } from '../commands/secret'
import type { NearbyCluster } from '../local-cluster/nearby'
import { type Texts, withSettingsFile } from './node-settings'

/**
 * Reads a node's settings file for the addresses and credentials that a client needs.
 *
 * @throws CassioError CASSIO_CONFIG
 */
export async function nodeInFile(path: string, environment: Texts): Promise<NearbyCluster> {
  const { texts } = await withSettingsFile<Texts>({ config: path }, NODE_OPTION_TABLE, environment)
  const {
    listen = isOn(texts.cassandra) && !texts.join ? `127.0.0.1:${CASSANDRA_PORT}` : undefined,
    advertise,
    members = '',
    join = '',
    secretFile,
    secretFileAlso,
    tlsCert,
    tlsCa,
  } = texts
  const own = listen === undefined ? [advertise ?? []].flat() : fromHere(listen)
  const others = [...splitList(members), ...splitList(join).filter((seed) => !srvNameOf(seed))]
  const addresses = [...own, ...others]
  // Without `tlsCert`, `tlsCa` is only the CA of client certificates, not of the node's own.
  const files = tlsCert === undefined ? {} : { certificateFile: tlsCert, caFile: tlsCa }
  if (addresses.length > 0)
    return { addresses: [...new Set(addresses)], secretFile, secretFileAlso, ...files }
  if (join !== '') throw configError(`${path} names no address: set listen, or give --contact`)
  throw configError(`${path} names no node: listen, members and join are all missing`)
}

/** Maps a wildcard address to loopback. IPv6 may be off, so `::` also yields 127.0.0.1. */
function fromHere(listen: string): string[] {
  const { host, port } = parseAddress(listen)
  const hosts = host === '::' ? ['::1', '127.0.0.1'] : [host === '0.0.0.0' ? '127.0.0.1' : host]
  return hosts.map((each) => formatAddress({ host: each, port }))
}
