import { processClock } from '@cassiopeia/env'
import { invalid } from '@cassiopeia/protocol'
import {
  CopiedKeys,
  type CopyTarget,
  copiedKeysPath,
  type FollowStatus,
  formatSource,
  type Login,
  loadRedis,
  type RedisCopyTotals,
  readSourceUrl,
  type SkippedGroup,
} from '@cassiopeia/transfer'
import { requireKeys } from '../../access/require-keys'
import { readSecretFile } from '../../commands/secret'
import { renderKeys } from '../../output/transfer'
import { formatBytes, formatDuration } from '../../output/units'
import { renderValue, toJson } from '../../output/value'
import { textOrBytes } from '../../shell/parse'
import { placeOf } from '../in-keyspace'
import type { VerbCall, VerbOutcome } from '../verb'
import { interrupted, meterOf } from './progress'

/** The options of `cassio import` that are valid with a Redis source. */
const OPTIONS = new Set(['from', 'prefix', 'verify', 'extra', 'resume', 'once', 'password-file'])
/** If the cluster lags Redis by less than this, it is "in step": the user can switch to it. */
const IN_STEP_MS = 1_000
/** With --json, the replication lag is printed at this interval. */
const STATUS_EVERY_MS = 10_000

/** `cassio import redis://HOST:PORT`. */
export async function runRedisImport(call: VerbCall, url: string): Promise<VerbOutcome> {
  const { input } = call
  checkOptions(call)
  const address = readSourceUrl(url)
  const login = { address, password: passwordOf(call) }
  const target = (await call.connect()) as unknown as CopyTarget
  await inspectSource(call, login)
  return input.flag('verify') ? verify(call, login, target) : copy(call, login, target)
}

function checkOptions({ input }: VerbCall): void {
  const surplus = input.verb.options.find(({ name }) => input.flag(name) && !OPTIONS.has(name))
  if (surplus !== undefined) throw invalid(`--${surplus.name} is only for files, not for Redis`)
  if (input.flag('extra') && !input.flag('verify')) throw invalid('--extra needs --verify')
  const other = ['once', 'resume'].find((name) => input.flag(name))
  if (input.flag('verify') && other)
    throw invalid(`--verify and --${other} cannot be used together`)
}

function passwordOf({ input, environment }: VerbCall): string | undefined {
  const path = input.text('password-file')
  if (path !== undefined) return readSecretFile(path, 'the password file')
  return environment.REDISCLI_AUTH || undefined
}

/**
 * Warns about data that the import will not copy.
 * @throws CassioError if the server is not a Redis.
 */
async function inspectSource({ note }: VerbCall, login: Login): Promise<void> {
  const { RedisSource } = loadRedis()
  const source = new RedisSource(login)
  const { address } = login
  try {
    const [server, cluster, keyspace] = await Promise.all(
      ['server', 'cluster', 'keyspace'].map((section) => source.info(section)),
    )
    if (server!.has('cassiopeia_version')) {
      throw invalid(
        `${formatSource(address)} is a node of Cassiopeia`,
        'Copy its data with cassio export, and import the file.',
      )
    }
    if (cluster!.get('cluster_enabled') === '1') {
      note('This is one node of a Redis Cluster. Import each of its masters.')
    }
    for (const [name, facts] of keyspace!) {
      const database = /^db(\d+)$/.exec(name)?.[1]
      const keys = Number(/\bkeys=(\d+)/.exec(facts)?.[1] ?? 0)
      if (database === undefined) continue
      if (Number(database) !== address.database) {
        const url = formatSource({ ...address, database: Number(database) })
        note(
          `Database ${database} has another ${renderKeys(keys)}. To copy them, import ${url}, perhaps with --prefix or --keyspace.`,
        )
      } else if (Number(/\bsubexpiry=(\d+)/.exec(facts)?.[1] ?? 0) > 0) {
        note(
          'Some hashes have fields with a time to live. Cassiopeia keeps these fields until they are deleted.',
        )
      }
    }
  } finally {
    source.close()
  }
}

async function copy(call: VerbCall, login: Login, target: CopyTarget): Promise<VerbOutcome> {
  const { input, request, note, print, showProgress, isWatched, environment } = call
  const { signal, ...writeRequest } = request
  const prefix = input.text('prefix') ?? ''
  const path = copiedKeysPath(login.address, placeOf(call), prefix, environment)
  const copied = CopiedKeys.open(path)
  if (copied.size > 0) {
    note(`Continuing after ${renderKeys(copied.size)}. Only differences are written.`)
  } else if (input.flag('resume')) {
    note('No earlier import of this Redis was found, so it starts from the beginning.')
  }
  const meter = meterOf(call)
  let shownAtMs = Number.NEGATIVE_INFINITY
  const onFollowed = (status: FollowStatus) => {
    if (isWatched) showProgress(renderStatus(status))
    const nowMs = processClock.nowMs()
    if (!input.flag('json') || nowMs - shownAtMs < STATUS_EVERY_MS) return
    shownAtMs = nowMs
    const { behindMs, changes } = status
    const state = behindMs < IN_STEP_MS ? 'in step' : 'behind'
    void print('', { state, behindMs: Math.round(behindMs), changes })
  }
  const once = input.flag('once')
  const { RedisCopy } = loadRedis()
  const run = new RedisCopy(target, {
    login,
    request: writeRequest,
    prefix,
    once,
    copied,
    signal,
    clock: processClock,
    onProgress: (progress) => meter.update(progress),
    onCopied: (followsChanges) => {
      if (!once) note(`${textOf(run.totals)}. ${followsChanges ? FOLLOWING_NOTE : COMPARING_NOTE}`)
      else if (!followsChanges) note(SINGLE_PASS_NOTE)
    },
    onFollowed,
    onNote: note,
  })
  try {
    await run.run()
  } catch (error) {
    note(`Copied so far: ${renderKeys(run.totals.keys)}. Repeat the command to continue.`)
    throw error
  } finally {
    if (copied.failure !== undefined) {
      note(
        `Keys that are deleted in Redis between two runs will stay in the cluster: ${copied.failure.message}`,
      )
    }
  }
  const { totals, left } = run
  if (!totals.complete) {
    const done = `interrupted; copied so far: ${renderKeys(totals.keys)}; repeat the command to continue`
    throw interrupted(call, undefined, done)
  }
  const upTo = new Date(Date.now() - (processClock.nowMs() - totals.upToMs))
  const { keys, bytes, same, changes, isStale } = totals
  await print(
    [
      `${textOf(run.totals)}; the cluster has all that Redis had at ${upTo.toISOString()}`,
      ...left.summary().map(skippedLine),
      ...(isStale ? [STALE_LINE] : []),
    ].join('\n'),
    {
      imported: keys,
      bytes,
      same,
      changes,
      upTo: upTo.toISOString(),
      ...(isStale && { lostMaster: true }),
      leftBehind: left.summary().map(skippedJson),
      elapsedMs: Math.round(meter.elapsedMs),
    },
  )
  return left.isEmpty && !isStale ? 'found' : 'missing'
}

const STALE_LINE =
  'This Redis is a replica that has lost its master, so the cluster may lack writes. Repeat the command with the master, ' +
  'or after the replica has reconnected or been promoted.'
const FOLLOWING_NOTE =
  'Now copying changes. To switch to Cassiopeia, stop writing to Redis, wait until this is in step, then press Ctrl-C.'
const COMPARING_NOTE =
  'Redis does not report changes, so all keys are compared repeatedly. To switch to Cassiopeia, stop writing to Redis and press ' +
  'Ctrl-C. The keys are then compared one last time.'
const SINGLE_PASS_NOTE =
  'Redis does not report changes, so recent writes may be missing. Repeat the command to copy them.'

/** Returns a line such as `in step, you can switch now: 4ms behind  changes followed: 1,234`. */
function renderStatus({ behindMs, changes, hasStreams }: FollowStatus): string {
  const lag = `${formatDuration(behindMs)} behind`
  const advice = hasStreams ? 'press Ctrl-C before you switch' : 'you can switch now'
  const text = behindMs < IN_STEP_MS ? `in step, ${advice}: ${lag}` : lag
  return `${text}  changes followed: ${changes.toLocaleString('en')}`
}

function textOf(totals: RedisCopyTotals): string {
  const { keys, bytes, same, changes, copyMs } = totals
  const parts = [
    `imported ${renderKeys(keys)} (${formatBytes(bytes)}) in ${formatDuration(copyMs)}`,
  ]
  if (same > 0) parts.push(`already the same: ${renderKeys(same)}`)
  if (changes > 0) parts.push(`changes followed: ${changes.toLocaleString('en')}`)
  return parts.join('; ')
}

async function verify(call: VerbCall, login: Login, target: CopyTarget): Promise<VerbOutcome> {
  const { input, request, print } = call
  const { signal, ...readRequest } = request
  const prefix = input.text('prefix') ?? ''
  if (input.flag('extra')) await requireKeys(call, 'read', prefix, '--extra')
  const meter = meterOf(call)
  const { RedisVerify } = loadRedis()
  const run = new RedisVerify(target, {
    login,
    request: readRequest,
    prefix,
    extra: input.flag('extra'),
    signal,
    clock: processClock,
    onProgress: (progress) => meter.update(progress),
  })
  if (!(await run.run())) throw interrupted(call, undefined)
  const { differences, compared, left, isStale } = run
  for (const [id, kind] of differences) {
    const key = textOrBytes(Buffer.from(id, 'latin1'))
    await print(`${kind.padEnd('missing'.length)}  ${renderValue(key)}`, { kind, key: toJson(key) })
  }
  const { size } = differences
  const verdict = size === 0 ? 'all equal' : `${size.toLocaleString('en')} differ`
  await print(
    [
      `compared ${renderKeys(compared)}: ${verdict}`,
      ...left.summary().map(skippedLine),
      ...(isStale ? [STALE_LINE] : []),
    ].join('\n'),
    {
      compared,
      different: size,
      ...(isStale && { lostMaster: true }),
      leftBehind: left.summary().map(skippedJson),
      elapsedMs: Math.round(meter.elapsedMs),
    },
  )
  return size === 0 && left.isEmpty && !isStale ? 'found' : 'missing'
}

const REASON_TEXTS = Object.freeze({
  large: 'with a value that is too large; see --value-bytes-max of the nodes',
  key: 'with a name that is empty or longer than 65,535 bytes',
  both: 'of streams that have changed both in Redis and in the cluster',
  denied: 'that this user of Redis may not read',
  moved: 'that have moved to another node of the Redis Cluster; import that node, too',
})

/** Returns a line such as `not copied: 3 keys of type ReJSON-RL, …, such as "a"`. */
function skippedLine({ reason, keys, examples }: SkippedGroup): string {
  const text =
    reason.what === 'type'
      ? `of type ${reason.type}, which Cassiopeia does not have`
      : REASON_TEXTS[reason.what]
  const shown = examples.map((key) => renderValue(textOrBytes(key))).join(', ')
  return `not copied: ${renderKeys(keys)} ${text}, such as ${shown}`
}

function skippedJson({ reason, keys, examples }: SkippedGroup): unknown {
  return {
    reason: reason.what,
    ...(reason.what === 'type' && { type: reason.type }),
    keys,
    examples: examples.map((key) => toJson(textOrBytes(key))),
  }
}
