import { ask, byBrowserClock } from './ask'
import type { Collection } from './collection'
import { readItems } from './items'
import { escapeKey, type KeyName } from './key-name'
import { inKeyspace } from './keyspace'
import { Problem } from './problem'
import { previewOfCollection } from './value-preview'

export type ValueForm = 'text' | 'json' | 'bytes'

export interface KeyValue {
  /** How the value is stored. The kinds are named as in docs/concepts/data-model.md. */
  readonly kind: string
  readonly form: ValueForm
  /** The value as it is shown and edited: text, indented JSON, or bytes in Base64. */
  readonly text: string
  readonly bytes: number
  /** The version that was read. A later write sends it, and fails if the key has changed since. */
  readonly etag: string
  /** By the browser's clock. */
  readonly expiresAtMs: number | undefined
  /** Set if the value is a collection, which is read in pages. `text` is then only a summary. */
  readonly collection?: Collection
}

/** @returns undefined if the key has no value. @throws Problem. */
export function readKey(
  keyspace: string,
  key: KeyName,
  signal?: AbortSignal,
): Promise<KeyValue | undefined> {
  // Try the key as a collection first, because reading a collection whole may take seconds.
  return readSize(keyspace, key, signal)
    .catch((problem: unknown) => {
      const isPlain = problem instanceof Problem && problem.status === 400
      if (isPlain) return readWhole(keyspace, key, signal)
      throw problem
    })
    .catch((problem: unknown) => {
      if (problem instanceof Problem && problem.status === 404) return undefined
      throw problem
    })
}

async function readSize(
  keyspace: string,
  key: KeyName,
  signal?: AbortSignal,
): Promise<KeyValue | undefined> {
  const first = { from: '', limit: 1, isReverse: false }
  const { collection, stamp, expiresAtMs } = await readItems(keyspace, key, first, signal)
  if (collection === undefined) return undefined
  const { kind, text } = previewOfCollection(collection)
  const known = { bytes: collection.bytes, etag: `"${stamp}"`, expiresAtMs, collection }
  return { kind: 'dataType', form: 'text', text: `${kind}, ${text}`, ...known }
}

async function readWhole(
  keyspace: string,
  key: KeyName,
  signal?: AbortSignal,
): Promise<KeyValue | undefined> {
  const response = await ask(
    inKeyspace(keyspace, `/v1/keys/${escapeKey(key)}`),
    signal && { signal },
  )
  // The key may have become a collection since `readSize` was refused.
  if (response.headers.get('cassio-kind') === 'dataType') {
    await response.body?.cancel()
    return readSize(keyspace, key, signal)
  }
  const bytes = new Uint8Array(await response.arrayBuffer())
  const expires = response.headers.get('cassio-expires-at-ms')
  return {
    kind: response.headers.get('cassio-kind') ?? '',
    ...shown(response.headers.get('content-type') ?? '', bytes),
    bytes: bytes.length,
    etag: response.headers.get('etag') ?? '',
    expiresAtMs: expires === null ? undefined : byBrowserClock(Number(expires), response),
  }
}

function shown(type: string, bytes: Uint8Array): Pick<KeyValue, 'form' | 'text'> {
  if (type.startsWith('text/')) {
    // A byte-order mark is part of the value.
    return { form: 'text', text: new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes) }
  }
  if (type.startsWith('application/json')) {
    return { form: 'json', text: indent(new TextDecoder().decode(bytes)) }
  }
  return { form: 'bytes', text: toBase64(bytes) }
}

/** Indents JSON, unless that would change the digits of a number. */
function indent(json: string): string {
  const value: unknown = JSON.parse(json)
  return JSON.stringify(value) === json.trim() ? JSON.stringify(value, undefined, 2) : json.trim()
}

export function toBase64(bytes: Uint8Array): string {
  let characters = ''
  for (let at = 0; at < bytes.length; at += 8_192) {
    characters += String.fromCharCode(...bytes.subarray(at, at + 8_192))
  }
  return btoa(characters)
}

const TYPES: Readonly<Record<ValueForm, string>> = {
  text: 'text/plain; charset=utf-8',
  json: 'application/json',
  bytes: 'application/octet-stream',
}

export interface NewValue {
  readonly form: ValueForm
  readonly text: string
  /** The time to live, such as `30s` or `never`. Empty for the keyspace's default. */
  readonly ttl: string
  /** Stores the value without a type, as Redis clients do. */
  readonly isUntyped: boolean
}

/**
 * Sets a key if it has not changed since it was read.
 *
 * @param seen The ETag that was read; undefined if the key had no value; null to write regardless.
 * @throws Problem 412 when the key has changed.
 */
export async function writeKey(
  keyspace: string,
  key: KeyName,
  { form, text, ttl, isUntyped }: NewValue,
  seen: string | undefined | null,
): Promise<void> {
  const query = ttl === '' ? '' : `?ttl=${encodeURIComponent(ttl)}`
  const body = form === 'bytes' ? fromBase64(text) : new TextEncoder().encode(text)
  await ask(inKeyspace(keyspace, `/v1/keys/${escapeKey(key)}${query}`), {
    method: 'PUT',
    headers: {
      ...(!isUntyped && { 'Content-Type': TYPES[form] }),
      ...(seen === undefined && { 'If-None-Match': '*' }),
      ...(typeof seen === 'string' && { 'If-Match': seen }),
    },
    body,
  })
}

/** @throws Problem 412 when the key has changed. */
export async function deleteKey(keyspace: string, key: KeyName, seen: string): Promise<void> {
  await ask(inKeyspace(keyspace, `/v1/keys/${escapeKey(key)}`), {
    method: 'DELETE',
    headers: { 'If-Match': seen },
  })
}

/** @throws Problem when `text` is not Base64. */
export function fromBase64(text: string): Uint8Array<ArrayBuffer> {
  try {
    return Uint8Array.from(atob(text.trim()), (character) => character.charCodeAt(0))
  } catch {
    throw new Problem(400, 'this is not Base64', 'Bytes are written in Base64, such as AP8=.')
  }
}
