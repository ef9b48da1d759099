import { forEachLimited } from '@cassiopeia/env'
import { bodyOf, type Copy } from '../copies/copy'
import { Topic } from '../copies/indexes'
import { type Answer, isSet, json, type Request } from '../http/exchange'
import type { KeyRecord } from '../locks/records'
import { blocking, blockingOnCluster, type ReadContext, withoutIndex } from './blocking'

/**
 * Reads of Consul's key-value store. Ordinary keys are read from the agent's copies (mirrors). Keys
 * that serve as locks are read from the cluster, for two reasons. First, a mirror may be stale.
 * Second, the session that holds a key is stored in a separate lock record, so the value and the
 * holder reach the mirrors at different times.
 */

interface Pair {
  readonly key: string
  readonly bytes: Buffer
  readonly record: KeyRecord | undefined
  readonly index: number
}

/** A semaphore is a folder of keys. The key with this name lists the semaphore's holders. */
const SEMAPHORE_KEY = '.lock'
const READS_IN_FLIGHT_MAX = 16

export function getKey(reading: ReadContext, request: Request, key: string): Promise<Answer> {
  const { copies, locks } = reading
  const copy = copies.covering(key)
  const topic = Topic.key(key)
  const answerOf = (pair: Pair | undefined): Answer => {
    if (pair === undefined) return { status: 404 }
    if (!request.query.has('raw')) return pairsAnswer(reading, [pair])
    return { headers: { 'Content-Type': 'application/octet-stream' }, body: pair.bytes }
  }
  const needsCluster = () =>
    locks.isWritable(key) &&
    !request.query.has('stale') &&
    (isSet(request, 'consistent') || mayBeLock(reading, copy, key))
  const fromCluster = (asked: Request) =>
    blockingOnCluster(reading, asked, topic, async (untilMs) => {
      const { pair, index } = await readPair(reading, key, untilMs)
      return { ...answerOf(pair), index }
    })
  if (needsCluster()) return fromCluster(request)
  return blocking(reading, request, { copy, topic }, () =>
    needsCluster()
      ? fromCluster(withoutIndex(request))
      : answerOf(mirroredPair(reading, copy, key)),
  )
}

export function listKeys(reading: ReadContext, request: Request, given: string): Promise<Answer> {
  const { copies, locks } = reading
  // consul-template leaves out the slash at the end.
  const prefix = copies.find(given) ? given : `${given}/`
  const copy = copies.covering(prefix)
  const topic = copies.topicOfPrefix(prefix)
  const answerOf = (keys: readonly string[], pairOf: (key: string) => Pair): Answer => {
    if (keys.length === 0) return { status: 404 }
    if (!request.query.has('keys')) return pairsAnswer(reading, keys.map(pairOf))
    const separator = request.query.get('separator')
    const cut = keys.map((key) => {
      const at = separator ? key.indexOf(separator, given.length) : -1
      return at < 0 ? key : key.slice(0, at + separator!.length)
    })
    return json([...new Set(cut)])
  }
  const folder = prefix.replace(/\/?$/, '/')
  const needsCluster = () =>
    locks.isWritable(folder) &&
    !request.query.has('stale') &&
    mayHaveLocks(reading, copy, prefix, folder)
  const fromCluster = (asked: Request) =>
    blockingOnCluster(reading, asked, topic, async (untilMs) => {
      copy.requireComplete()
      // The reads may miss a change that arrives meanwhile, so take the index before them.
      const index = copies.indexes.of(topic)
      const read = await readLocks(reading, prefix, folder, untilMs)
      const isSemaphore = read.get(folder + SEMAPHORE_KEY) !== undefined
      if (isSet(request, 'consistent') && !isSemaphore) await copies.catchUp(copy)
      const all = new Set([...copy.keys(prefix), ...read.keys()])
      const keys = [...all].filter((key) => !read.has(key) || read.get(key)).sort()
      return {
        ...answerOf(keys, (key) => read.get(key) ?? mirroredPair(reading, copy, key)!),
        index,
      }
    })
  if (needsCluster()) return fromCluster(request)
  return blocking(reading, request, { copy, topic }, () =>
    needsCluster()
      ? fromCluster(withoutIndex(request))
      : answerOf(copy.keys(prefix), (key) => mirroredPair(reading, copy, key)!),
  )
}

/** Whether the key has been locked, or may have been although the copies do not show it yet. */
function mayBeLock({ copies, locks, ports }: ReadContext, copy: Copy, key: string): boolean {
  if ((copies.recordOf(key)?.lockIndex ?? 0) > 0) return true
  if (locks.sessions.size === 0) return false
  if (!copy.isComplete || copy.stored(key) === undefined) return true
  const ageMs = ports.clock.wallMs() - copies.indexes.of(Topic.key(key)) / 1_000
  return ageMs <= copies.locks!.mirror.staleMs
}

/** Whether a listing may include locks. A lock record may be mirrored after the key's value. */
function mayHaveLocks({ copies, locks }: ReadContext, copy: Copy, prefix: string, folder: string) {
  if (locks.sessions.size > 0 || copies.heldKeys(prefix).length > 0) return true
  if (copies.locks!.mirror.error !== undefined) return false
  const key = folder + SEMAPHORE_KEY
  return copy.stored(key) !== undefined || copies.recordOf(key) !== undefined
}

/**
 * Reads the locked keys under a prefix, including those of a semaphore.
 *
 * Each holder of a semaphore locks a key of its own, and then adds itself to `.lock`. A client
 * removes a holder from `.lock` if our answer lacks that holder's own key. So `.lock` is read
 * first, and then the other keys are listed from the cluster, not from the mirror.
 */
async function readLocks(reading: ReadContext, prefix: string, folder: string, untilMs: number) {
  const { copies, locks } = reading
  const pairs = new Map<string, Pair | undefined>()
  const read = async (key: string) => {
    if (!pairs.has(key)) pairs.set(key, (await readPair(reading, key, untilMs)).pair)
  }
  await read(folder + SEMAPHORE_KEY)
  const contenders = await locks.store.contenders(folder, untilMs)
  copies.onContenders(folder, contenders)
  const held = copies.heldKeys(prefix).filter((key) => locks.isWritable(key))
  const keys = new Set([...contenders.map((id) => folder + id), ...held])
  const errors = await forEachLimited(keys.values(), READS_IN_FLIGHT_MAX, read)
  if (errors.length > 0) throw errors[0]
  return pairs
}

async function readPair({ copies, locks }: ReadContext, key: string, untilMs: number) {
  const found = await locks.store.read(key, untilMs)
  const version = { stamp: found?.entry.stamp, holder: found?.record?.holder?.session }
  const index = copies.indexOfVersion(key, version)
  const pair = found && { key, bytes: bodyOf(found.entry.value), record: found.record, index }
  return { pair, index }
}

function mirroredPair({ copies }: ReadContext, copy: Copy, key: string): Pair | undefined {
  const stored = copy.stored(key)
  const index = copies.indexes.of(Topic.key(key))
  return stored && { key, bytes: stored.bytes, record: copies.recordOf(key), index }
}

function pairsAnswer({ copies }: ReadContext, pairs: readonly Pair[]): Answer {
  const texts = pairs.map(({ key, bytes, record, index }) => {
    const text = JSON.stringify({
      Key: key,
      Value: bytes.length === 0 ? null : bytes.toString('base64'),
      Session: record?.holder?.session,
      LockIndex: record?.lockIndex ?? 0,
      CreateIndex: Math.min(copies.indexes.firstOf(Topic.key(key)) ?? index, index),
      ModifyIndex: index,
    })
    // A JavaScript number cannot hold the 64 bits of the flags, so they are appended as text.
    return `${text.slice(0, -1)},"Flags":${record?.flags ?? 0}}`
  })
  return { headers: { 'Content-Type': 'application/json' }, body: `[${texts.join()}]\n` }
}
