import type { ClientKeyspace } from '@cassiopeia/kv'
import {
  copyBytes,
  KEYSPACE_PREFIX_BYTES,
  keyspaceIdOfKey,
  keyspacePrefix,
  RESERVED_BYTE,
} from '@cassiopeia/protocol'
import type { CommandSpec } from './command'
import { isKeyAt, keysOf } from './multi-key-command'
import type { Request } from './protocol/plain-request'

/**
 * Turns the keys of a request into whole keys. A whole key is the 18-byte prefix of a keyspace,
 * followed by the client's key. Keyspace 0, the default, has no prefix. The conversion happens
 * before the request is checked, queued, run or forwarded. So commands see only whole keys, and
 * call `withoutKeyspace` to show a key to the client. Pure.
 */

/**
 * Returns a command's arguments with whole keys. Every request of a client or a script passes
 * through here exactly once, unless it takes the fast path, `KeyRequests`.
 * @throws CassioError CASSIO_INVALID if a client in keyspace 0 sends a key that is internal: a
 * colocated key, or one that begins with a keyspace's prefix. This holds for all users.
 */
export function withWholeKeys(
  keyspace: ClientKeyspace,
  spec: CommandSpec,
  args: Buffer[],
): Buffer[] {
  if (keyspace.id === 0) checkKeyNames(keyspace, spec, args)
  const whole = keyspace.id === 0 ? args : prefixed(keyspace, spec, args)
  return spec.withKeyspace === undefined ? whole : spec.withKeyspace(keyspace, whole)
}

function checkKeyNames(keyspace: ClientKeyspace, spec: CommandSpec, args: readonly Buffer[]): void {
  // A shortcut that saves `keysOf`: every key that is refused begins with these two bytes.
  if (!args.some((arg) => arg[0] === RESERVED_BYTE && arg[1] === 0)) return
  for (const key of spec.subcommands === undefined ? keysOf(spec, args) : args)
    keyspace.wholeKey(key)
}

function prefixed(keyspace: ClientKeyspace, spec: CommandSpec, args: Buffer[]): Buffer[] {
  // `keysIn` returns the keys as Buffer objects, but a script may pass one Buffer as both key and
  // value. So each argument gets its own Buffer object.
  const words = spec.keysIn === undefined ? args : args.map((arg) => arg.subarray())
  const isKey = keyTest(spec, words)
  return words.map((word, index) => (isKey(word, index) ? keyspace.wholeKey(word) : word))
}

function keyTest(
  { keys, keysIn }: CommandSpec,
  words: readonly Buffer[],
): (word: Buffer, index: number) => boolean {
  if (keysIn === undefined) return (_, index) => isKeyAt(keys, index, words.length)
  try {
    const found = new Set(keysIn(words))
    return (word) => found.has(word)
  } catch {
    // The arguments are invalid. The command will refuse them itself, before it touches a key.
    return () => false
  }
}

/** Returns the 18 bytes with which a whole key begins; no bytes for a key of keyspace 0. */
export function prefixOf(key: Buffer): Buffer {
  return keyspacePrefix(keyspaceIdOfKey(key))
}

/**
 * Returns a copy of a fast-path request, with `prefix` in front of its key.
 * @returns undefined if the key is empty.
 */
export function wholeRequest(prefix: Buffer, request: Request): Request | undefined {
  const { count } = request
  const bytes = request.ends[count - 1]! - request.starts[0]! + KEYSPACE_PREFIX_BYTES
  const source = Buffer.allocUnsafe(bytes)
  const starts: number[] = []
  const ends: number[] = []
  let at = 0
  for (let i = 0; i < count; i += 1) {
    const [from, to] = [request.starts[i]!, request.ends[i]!]
    starts.push(at)
    if (i === 1) {
      if (from === to) return undefined
      source.set(prefix, at)
      at += prefix.length
    }
    copyBytes(request.source, from, to, source, at)
    at += to - from
    ends.push(at)
  }
  return { source, starts, ends, count }
}
