import { type ClusterMap, keyspaceNumber } from '@cassiopeia/protocol'
import { replicationsOf } from './replications'

/** Maps a keyspace's number to a count of its partitions. Keyspaces with none are left out. */
export type KeyShares = ReadonlyMap<number, number>

/**
 * Describes the keys in some partitions, as in 'all keys of keyspace ledger and 20% of the keys of
 * keyspaces default, shop'. Percentages are per keyspace, because every keyspace has the same
 * number of partitions, whatever its size. Pure.
 */
export function describeKeyShares(map: ClusterMap, shares: KeyShares): string {
  const percentOf = (partitions: number) => (100 * partitions) / 2 ** map.partitionBits
  if (map.keyspaces === undefined) return keysOf(percentOf(shares.get(0) ?? 0))
  const affected = replicationsOf(map)
    .map((keyspace) => ({ ...keyspace, partitions: shares.get(keyspaceNumber(keyspace.id)) ?? 0 }))
    .filter(({ partitions }) => partitions > 0)
    .sort((a, b) => b.partitions - a.partitions)
  const groups = new Map<string, string[]>()
  for (const { name, isDropped, partitions } of affected) {
    const percent = percentOf(partitions)
    const keys = percent === 100 ? 'all keys' : keysOf(percent)
    groups.set(keys, [...(groups.get(keys) ?? []), isDropped ? `${name} (dropped)` : name])
  }
  return [...groups]
    .map(([keys, names]) => `${keys} of keyspace${names.length > 1 ? 's' : ''} ${names.join(', ')}`)
    .join(' and ')
}

function keysOf(percent: number): string {
  if (percent < 1) return 'less than 1% of the keys'
  if (percent > 99 && percent < 100) return 'more than 99% of the keys'
  return `${Math.round(percent)}% of the keys`
}
