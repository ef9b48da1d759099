import { isUtf8 } from 'node:buffer'
import type { CassioClient } from '@cassiopeia/client'
import { forEachLimited } from '@cassiopeia/env'
import { Topic } from '../copies/indexes'
import { type Answer, HttpError, json, type Request, type Routes } from '../http/exchange'
import { unlessForbidden, type Wanted } from '../locks/lock-store'
import { isSessionId } from '../locks/records'
import { changeOf, type ReadContext } from './blocking'
import { getKey, listKeys } from './kv-reads'

export interface WriteContext extends ReadContext {
  readonly client: Pick<CassioClient, 'set' | 'del'>
}

type Write = Exclude<Wanted, { do: 'reap' }>

/** How long a write's answer waits for the mirror to get the write, so that reads see it. */
const ECHO_MS = 1_000
const DELETES_IN_FLIGHT_MAX = 32

/** Consul's key-value store. Writes go to the cluster. */
export function kvRoutes(writing: WriteContext): Routes {
  return {
    'GET /v1/kv/*': (request, key) =>
      request.query.has('recurse') || request.query.has('keys')
        ? listKeys(writing, request, key)
        : getKey(writing, request, key),
    'PUT /v1/kv/*': (request, key) => {
      const { body } = request
      return write(writing, request, key, isUtf8(body) ? body.toString() : body)
    },
    'DELETE /v1/kv/*': (request, key) =>
      request.query.has('recurse')
        ? deleteTree(writing, request, key)
        : write(writing, request, key, undefined),
  }
}

/** @param value Undefined deletes the key. */
async function write(
  writing: WriteContext,
  request: Request,
  key: string,
  value: string | Buffer | undefined,
): Promise<Answer> {
  const { copies, ports } = writing
  requireWritable(writing, key)
  if (key === '') throw new HttpError(400, 'the name of the key is missing')
  const wanted = writeOf(writing, request, key, value !== undefined)
  if (wanted === undefined) return json(false)
  const copy = copies.covering(key)
  const stampNow = () => (copy.isComplete ? copy.stored(key)?.stamp : undefined)
  const [stamp, record] = [stampNow(), copies.recordOf(key)]
  const { isMade, changesRecord } = await perform(writing, key, wanted, value)
  if (!isMade) return json(false)
  const hasArrived = () =>
    (stampNow() !== stamp || (stamp === undefined && value === undefined)) &&
    (!changesRecord || copies.recordOf(key)?.change !== record?.change)
  const endMs = ports.clock.monotonicMs() + ECHO_MS
  while (!hasArrived() && !request.signal.aborted && ports.clock.monotonicMs() < endMs) {
    await changeOf(writing, Topic.key(key), endMs - ports.clock.monotonicMs(), request.signal)
  }
  return json(true)
}

/** Deletes the keys one by one. A key that is written meanwhile may stay. */
async function deleteTree(writing: WriteContext, request: Request, prefix: string) {
  if (request.query.has('cas')) throw new HttpError(400, 'give only one of recurse and cas')
  requireWritable(writing, prefix)
  const copy = writing.copies.covering(prefix)
  await writing.copies.catchUp(copy)
  const keys = copy.keys(prefix).filter((key) => writing.locks.isWritable(key))
  const remove = (key: string) => perform(writing, key, { do: 'delete' }, undefined)
  const errors = await forEachLimited(keys.values(), DELETES_IN_FLIGHT_MAX, remove)
  if (errors.length > 0) throw errors[0]
  if (keys.length > 0) await writing.copies.catchUp(copy)
  return json(true)
}

/** Writes the key. Uses a transaction if the key has or needs a record (its lock and flags). */
async function perform(
  { client, copies, locks }: WriteContext,
  key: string,
  wanted: Write,
  value: string | Buffer | undefined,
): Promise<{ isMade: boolean; changesRecord: boolean }> {
  if (needsRecord(wanted) || copies.recordOf(key) !== undefined) {
    const changed = locks.store.change(key, wanted, value)
    const isMade = await (needsRecord(wanted) ? changed : changed.catch(unlessForbidden))
    if (isMade !== undefined) return { isMade, changesRecord: true }
  }
  const ifStamp = 'ifStamp' in wanted ? wanted.ifStamp : undefined
  const condition = ifStamp === undefined ? {} : ifStamp === null ? { ifAbsent: true } : { ifStamp }
  const written =
    value === undefined ? client.del(key, condition) : client.set(key, value, condition)
  const { applied } = (await written) as { readonly applied?: boolean }
  return { isMade: applied !== false, changesRecord: false }
}

function needsRecord(wanted: Write): boolean {
  return wanted.do !== 'delete' && (wanted.do !== 'put' || wanted.flags !== '0')
}

/** Parses the write. @returns undefined if the parameter `cas` matches no known version. */
function writeOf(
  { copies }: WriteContext,
  { query }: Request,
  key: string,
  hasValue: boolean,
): Write | undefined {
  const given = ['cas', 'acquire', 'release'].filter((name) => query.get(name))
  if (given.length > 1) throw new HttpError(400, `give only one of ${given.join(' and ')}`)
  const [mode] = given
  const flags = String(uint64Of('flags', query.get('flags') || '0'))
  if (mode === 'acquire' || mode === 'release') {
    const session = query.get(mode)!
    if (!hasValue) throw new HttpError(400, `a delete does not take the parameter ${mode}`)
    if (isSessionId(session)) return { do: mode, flags, session }
    throw new HttpError(400, `${mode} must be the ID of a session`)
  }
  let ifStamp: string | null | undefined
  if (query.has('cas')) {
    // `cas` is a Consul index. The cluster checks its stamp, since the mirror may be stale.
    const cas = Number(uint64Of('cas', query.get('cas')!))
    ifStamp = cas === 0 && hasValue ? null : copies.versionOfIndex(key, cas)
    if (ifStamp === undefined) return undefined
  }
  return hasValue ? { do: 'put', flags, ifStamp } : { do: 'delete', ifStamp }
}

function uint64Of(name: string, text: string): bigint {
  if (/^\d{1,20}$/.test(text) && BigInt(text) < 2n ** 64n) return BigInt(text)
  throw new HttpError(400, `${name} must be a whole number from 0 to 2^64 - 1`)
}

function requireWritable({ locks }: WriteContext, key: string): void {
  if (locks.isWritable(key)) return
  throw new HttpError(403, 'this agent does not write this key; start it with --writable PREFIX')
}
