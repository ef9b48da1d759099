import { keyspaceIdOfKey } from '@cassiopeia/protocol'

type Fields = Readonly<Record<string, unknown>>

/** The ids of the keyspaces that a client's call names. Whether it is valid is checked later. */
export function keyspaceIdsOfCall(params: unknown): number[] {
  const { keyspace, filter, reads, writes } = (params ?? {}) as Fields
  if (typeof keyspace === 'number') return [keyspace]
  return [params, filter, reads, writes].flat().flatMap((part) => {
    const { key, prefix } = (part ?? {}) as Fields
    const bytes = key ?? prefix
    return bytes instanceof Uint8Array ? [keyspaceIdOfKey(bytes)] : []
  })
}
