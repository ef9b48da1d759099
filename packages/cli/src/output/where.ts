import type { KeyLocation } from '@cassiopeia/client'
import { shortId } from './status'
import type { Style } from './style'
import { renderTable } from './table'

/** Shows the steps that map a key to its replicas: hash, vector, partition. Pure. */
export function renderLocation(key: string, location: KeyLocation, style: Style): string {
  const { hash, vector, partition, epoch, replicas, keyspace, home } = location
  const coordinates = vector.map((each) => (each < 0 ? '-' : '+') + Math.abs(each).toFixed(4))
  const half = Math.ceil(coordinates.length / 2)
  return [
    style.bold(key),
    ...(keyspace === undefined ? [] : [`keyspace   ${keyspace}`]),
    // 13 hex digits, because the hash has 52 bits.
    `hash       ${hash.toString(16).padStart(13, '0')}`,
    `vector     ${coordinates.slice(0, half).join(' ')}`,
    `           ${coordinates.slice(half).join(' ')}`,
    `partition  ${partition}  epoch ${epoch}`,
    ...(home === undefined ? [] : [`home       ${home.join(', ')}`]),
    '',
    renderTable(
      [{ title: 'REPLICA' }, { title: 'ID' }, { title: 'DATACENTER' }, { title: 'RACK' }],
      replicas.map((each) => [each.address, shortId(each.id), each.datacenter, each.rack]),
      style,
    ),
  ].join('\n')
}
