import { ask } from './ask'
import type { Collection } from './collection'
import { type JsonLines, readJsonLines } from './json-lines'
import { escapeKey, type KeyName } from './key-name'
import { inKeyspace } from './keyspace'

/** One line of `GET /v1/keys`. */
export interface KeyLine {
  readonly key: KeyName
  /** Absent if the values of the page were too large to be sent with it. */
  readonly value?: unknown
  /** In place of a value that is a large collection. */
  readonly collection?: Collection
  readonly expiresAtMs?: number
  readonly stamp: string
}

export interface KeyQuery {
  readonly keyspace: string
  readonly prefix: string
  readonly order: 'partition' | 'key'
  /** The page begins after this key. */
  readonly after?: KeyName | undefined
  readonly limit: number
}

/** Once the values of a page have this size, the remaining keys are listed without values. */
const VALUES_BYTES_MAX = 1024 * 1024

export async function listKeys(query: KeyQuery, signal: AbortSignal): Promise<readonly KeyLine[]> {
  const { lines, isCut } = await readLines(query, signal, VALUES_BYTES_MAX)
  const left = query.limit - lines.length
  if (left <= 0 || !isCut) return lines
  const after = lines.at(-1)?.key ?? query.after
  const rest = await readLines({ ...query, after, limit: left }, signal)
  return [...lines, ...rest.lines]
}

/**
 * @param bytesMax Reads values too, and stops after this many characters. Without it only keys are
 *   read.
 */
async function readLines(
  { keyspace, prefix, order, after, limit }: KeyQuery,
  signal: AbortSignal,
  bytesMax?: number,
): Promise<JsonLines<KeyLine>> {
  const parameters = [`order=${order}`, `limit=${limit}`]
  if (prefix !== '') parameters.push(`prefix=${encodeURIComponent(prefix)}`)
  if (after !== undefined) parameters.push(`after=${escapeKey(after)}`)
  if (bytesMax === undefined) parameters.push('keys-only=true')
  const response = await ask(inKeyspace(keyspace, `/v1/keys?${parameters.join('&')}`), { signal })
  const max = bytesMax ?? Number.POSITIVE_INFINITY
  return readJsonLines(response, (_, characters) => characters > max)
}

/**
 * Some keys that are spread over the cluster: neighbours in the order of keys belong to different
 * partitions.
 */
export async function sampleKeys(
  keyspace: string,
  limit: number,
  signal: AbortSignal,
): Promise<readonly KeyName[]> {
  const { lines } = await readLines({ keyspace, prefix: '', order: 'key', limit }, signal)
  return lines.map(({ key }) => key)
}
