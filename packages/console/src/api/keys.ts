import { ask } from './ask'
import { readJsonLines } from './json-lines'
import { escapeKey, type KeyName } from './key-name'
import { inKeyspace } from './keyspace'

/**
 * Returns the first keys, in key order, that have the prefix. They are spread over the cluster,
 * because keys that are adjacent in this order belong to different partitions.
 */
export async function sampleKeys(
  keyspace: string,
  limit: number,
  signal: AbortSignal,
  prefix = '',
): Promise<readonly KeyName[]> {
  const only = prefix === '' ? '' : `&prefix=${escapeKey(prefix)}`
  const path = inKeyspace(keyspace, `/v1/keys?order=key&limit=${limit}&keys-only=true${only}`)
  const { lines } = await readJsonLines<{ key: KeyName }>(await ask(path, { signal }), () => false)
  return lines.map(({ key }) => key)
}
