import { tmpdir } from 'node:os'
import {
  DamagedObject,
  isComplete,
  loadRestore,
  type Replicas,
  type RepositorySource,
  type RestoreOptions,
  type RestoreResult,
  Scratch,
} from '@cassiopeia/backup'
import type { CassioClient } from '@cassiopeia/client'
import { formatTime, type Ports } from '@cassiopeia/env'
import { CassioError, DEFAULT_KEYSPACE, invalid, parseFactors } from '@cassiopeia/protocol'
import { formatBytes, formatDuration } from '../../output/units'
import { interrupted } from '../transfer/progress'
import type { VerbCall, VerbInput, VerbOutcome } from '../verb'
import { confirmPlan, showPlan } from './confirm-plan'
import { exportToFile } from './export-point'
import { backupPorts, openRepository } from './open-repository'
import { parseMoment, sourceOf } from './point-choice'
import { pointOptions } from './render-plan'
import { remarksOn, renderChanges, renderPoint } from './render-restore'
import { RestoreProgress } from './restore-progress'

/** For each option, the options that it cannot be combined with. */
const EXCLUDED: Readonly<Record<string, readonly string[]>> = Object.freeze({
  to: [
    'missing',
    'dry-run',
    'once',
    'skip-users',
    'skip-fences',
    'ignore-space',
    'as',
    'rf',
    'rename-datacenters',
    'home-only',
  ],
  rf: ['rename-datacenters'],
  table: ['prefix', 'missing', 'once', 'to', 'cancel'],
  once: ['keyspace', 'prefix', 'missing', 'yes'],
  cancel: ['at', 'keyspace', 'prefix', 'missing', 'dry-run', 'once', 'to'],
})

/** `cassio restore ADDRESS`: restores one backup (a "point") into a cluster or to a file. */
export async function runRestore(call: VerbCall): Promise<VerbOutcome> {
  const { input } = call
  checkOptions(input)
  const ports = backupPorts()
  if (input.flag('cancel')) return cancel(call, ports)
  checkKeyspaceIsNamed(call)
  // Parsed here only so that an invalid --at is reported before any node is contacted.
  input.parsed('at', (text) => parseMoment(text, ports.clock.wallMs()))
  const repository = openRepository(call, ports)
  const client = input.flag('to') ? undefined : ((await call.connect()) as CassioClient)
  const ownId = client?.clusterMap().clusterId
  const scratch = new Scratch(ports, tmpdir())
  const source = sourceOf(call, { repository, ports, scratch, ownId })
  const progress = new RestoreProgress(call)
  let isUnfinished = false
  try {
    if (client === undefined) return await restoreToFile(call, source, ports, scratch)
    const options = optionsOf(call, { ports, scratch, source, progress, ownId })
    const result = await loadRestore().restore(client, source, options)
    progress.stop()
    return await printResult(call, result, source, progress.elapsedMs)
  } catch (error) {
    progress.stop()
    const { hasWritten } = progress
    const damage = await withDamageAdvice(error, source, hasWritten)
    if (damage !== undefined) throw damage
    if (!hasWritten) throw await withEarlierPoint(error, source, choiceOf(input).keyspace)
    isUnfinished = true
    const message = 'the restore is unfinished; to continue it, repeat the command'
    if (call.request.signal.aborted) throw interrupted(call, undefined, `interrupted: ${message}`)
    // A refusal has its own advice. After a cancel, there is nothing to continue.
    const isRefused = error instanceof CassioError && error.code === 'CASSIO_REFUSED'
    call.note(isRefused ? 'this run has stopped; what it has written stays' : message)
    throw error
  } finally {
    await source.close(isUnfinished)
    await scratch.close()
  }
}

async function restoreToFile(
  call: VerbCall,
  source: RepositorySource,
  ports: Ports,
  scratch: Scratch,
): Promise<VerbOutcome> {
  const point = await source.open(undefined)
  const { proposals } = source
  call.note(`using ${renderPoint(point, ports.clock.wallMs())}`)
  showPlan(call, source, point, proposals, undefined)
  if (await confirmPlan(call, { proposals })) return exportToFile(call, point, scratch)
  await call.print('nothing was exported', { outcome: 'declined', point: point.name })
  return 'missing'
}

/**
 * If `error` says that an object of the backup is damaged, adds the advice to restore an earlier
 * point, since repeating the command would not help. Returns undefined for any other error.
 */
async function withDamageAdvice(error: unknown, source: RepositorySource, hasWritten: boolean) {
  if (!(error instanceof DamagedObject)) return undefined
  const earlier = await source.pointWithout(error).catch(() => undefined)
  const cancel = hasWritten || source.isContinued ? 'Type cassio restore --cancel. ' : ''
  const advice = earlier
    ? `The last restore point without this object is ${pointOptions(earlier)}. Restore that one.`
    : error.advice
  return new CassioError(error.code, error.message, { advice: cancel + advice })
}

/** If the point lacks the requested keyspace, adds advice naming the last point that has it. */
async function withEarlierPoint(error: unknown, source: RepositorySource, keyspace = '') {
  if (!(error instanceof CassioError) || error.code !== 'CASSIO_NO_KEYSPACE') return error
  const earlier = await source.pointWith(keyspace).catch(() => undefined)
  if (earlier === undefined) return error
  const advice = `The last restore point that has it is ${pointOptions(earlier)}.`
  return new CassioError(error.code, error.message, { advice })
}

function checkOptions(input: VerbInput): void {
  for (const [name, others] of Object.entries(EXCLUDED)) {
    const other = others.find((each) => input.flag(name) && input.flag(each))
    if (other !== undefined) throw invalid(`--${name} and --${other} exclude each other`)
  }
  if (input.operands.length === 0 && !input.flag('cancel')) {
    throw invalid('restore needs ADDRESS, as it was given to cassio backup')
  }
  const { keyspace } = choiceOf(input)
  if (input.flag('as') && keyspace === undefined) throw invalid('--as needs --keyspace or --table')
  const empty = ['keyspace', 'as'].find((name) => input.text(name) === '')
  if (empty !== undefined) throw invalid(`--${empty} needs a name`)
  // A script's unset variable gives an empty prefix, which must not mean a full restore.
  if (input.data('prefix')?.length === 0) {
    throw invalid('the prefix is empty; to restore everything, leave out --prefix')
  }
}

/** Reads `--keyspace` and `--table`. A table's name has no dot, but a keyspace's name may. */
function choiceOf(input: VerbInput): Pick<RestoreOptions, 'keyspace' | 'table'> {
  const [given, text] = [input.text('keyspace'), input.text('table')]
  if (text === undefined) return { keyspace: given }
  const dot = text.lastIndexOf('.')
  const [keyspace, table] = [dot < 0 ? given : text.slice(0, dot), text.slice(dot + 1)]
  if (!keyspace || table === '') throw invalid('--table needs a name like shop.orders')
  if (keyspace === (given ?? keyspace)) return { keyspace, table }
  throw invalid('--table and --keyspace name different keyspaces')
}

/**
 * Requires `--keyspace` if the shell or CASSIO_KEYSPACE has selected a keyspace. Without the option
 * it is unclear whether the user wants to restore the selected keyspace or all keyspaces.
 */
function checkKeyspaceIsNamed({ input, hostKeyspace = DEFAULT_KEYSPACE }: VerbCall): void {
  if (hostKeyspace === DEFAULT_KEYSPACE || choiceOf(input).keyspace !== undefined) return
  throw invalid(
    `a restore does not take its keyspace, ${hostKeyspace}, from the shell or CASSIO_KEYSPACE`,
    `Add --keyspace ${hostKeyspace}. To restore all keyspaces, change to the default one first.`,
  )
}

interface RestoreParts {
  readonly ports: Ports
  readonly scratch: Scratch
  readonly source: RepositorySource
  readonly progress: RestoreProgress
  readonly ownId: string | undefined
}

function optionsOf(call: VerbCall, parts: RestoreParts): RestoreOptions {
  const { ports, scratch, source, progress, ownId } = parts
  const { input, note } = call
  const prefix = input.data('prefix')
  return {
    ports,
    scratch,
    signal: call.request.signal,
    timeoutMs: call.request.timeoutMs,
    prefix: prefix === undefined ? undefined : Buffer.from(prefix),
    ...choiceOf(input),
    as: input.text('as'),
    replicas: input.parsed('rf', parseReplicas),
    datacenterNames: input.parsed('rename-datacenters', parseDatacenterNames),
    isHomeOnly: input.flag('home-only'),
    onlyMissing: input.flag('missing'),
    isOnce: input.flag('once'),
    isDryRun: input.flag('dry-run'),
    skipsUsers: input.flag('skip-users'),
    skipsFences: input.flag('skip-fences'),
    ignoresSpace: input.flag('ignore-space'),
    onPoint(point, done, proposals) {
      if (prefix !== undefined && !input.flag('keyspace') && point.keyspaces !== undefined) {
        note('--prefix concerns the default keyspace. For another one, add --keyspace NAME.')
      }
      const which = renderPoint(point, ports.clock.wallMs())
      note(
        done === undefined
          ? `using ${which}`
          : `continuing at ${Math.floor(done * 100)}% with ${which}`,
      )
      showPlan(call, source, point, proposals, ownId)
    },
    onHandover: (waitMs) => note(handoverText(waitMs)),
    onPass: (kind, pass) => progress.follow(kind, pass),
    confirm(plan) {
      progress.stop()
      return confirmPlan(call, plan)
    },
  }
}

function parseReplicas(text: string): Replicas {
  return /^\d+$/.test(text) ? { replicationFactor: Number(text) } : { factors: parseFactors(text) }
}

/** Reads OLD=NEW,OLD=NEW. @throws RangeError. */
function parseDatacenterNames(text: string): Map<string, string> {
  const pairs = text.split(',').map((pair) => pair.split('=').map((name) => name.trim()))
  if (pairs.some((pair) => pair.length !== 2 || pair.includes(''))) {
    throw new RangeError(`${JSON.stringify(text)} is not a list like east=north,west=south`)
  }
  const names = new Map(pairs as [string, string][])
  if (new Set(names.values()).size === pairs.length) return names
  throw new RangeError(`${JSON.stringify(text)} has a name twice on one side`)
}

async function printResult(
  { print, note, input }: VerbCall,
  result: RestoreResult,
  source: RepositorySource,
  elapsedMs: number,
): Promise<VerbOutcome> {
  const { outcome } = result
  if (result.outcome === 'done-before') {
    const { from, point, activeAtMs } = result.record
    const time = formatTime(activeAtMs)
    const text = `nothing to do: this cluster was restored from ${from} at ${time}`
    const { wasComplete: complete } = result
    await print(text, { outcome, point, complete })
    if (complete) return 'found'
    note('That restore has left out files, collections or keyspaces. Its output names them.')
    return 'missing'
  }
  const { point, changes, requiredTls } = result
  const { name, clusterId: cluster, takenAtMs } = point
  const json = {
    outcome,
    point: name,
    cluster,
    takenAtMs,
    ...changes,
    complete: isComplete(changes),
    elapsedMs: Math.round(elapsedMs),
  }
  if (outcome === 'declined') {
    await print('nothing was restored', json)
    return 'missing'
  }
  const isDone = outcome === 'restored'
  const mayHaveUsers = (point.access ?? point.only) !== undefined
  const size = formatBytes(changes.bytes)
  const last = isDone
    ? `restored ${size} in ${formatDuration(elapsedMs)}`
    : `${size} would be written`
  await print(`${renderChanges(changes, isDone)}\n${last}`, json)
  for (const remark of remarksOn(changes)) note(remark)
  for (const name of changes.leftOut.keyspaces) {
    const earlier = await source.pointWith(name).catch(() => undefined)
    const way = earlier
      ? ` An earlier restore point has them: --keyspace ${name} ${pointOptions(earlier)}`
      : ''
    note(`Left out: the keys of the keyspace ${name}, which the restore point lacks.${way}`)
  }
  const { added, changed, unchanged } = changes.keys
  const files = changes.files.added + changes.files.changed + changes.files.unchanged
  const isEmpty = added + changed + unchanged + changes.leftOut.held + files === 0
  const hasTables = changes.tables?.added.length || changes.tables?.replaced.length
  if (isEmpty && !hasTables && isComplete(changes) && !source.isContinued) {
    const what = input.flag('prefix') ? 'no key with this prefix' : 'no keys or files to restore'
    note(
      `warning: the restore point has ${what}. cassio backups ADDRESS lists the others, for --at`,
    )
  }
  const isOneKeyspace = choiceOf(input).keyspace !== undefined
  if (isDone && isOneKeyspace && changes.keyspaces.added > 0 && mayHaveUsers) {
    note('The keyspace is new, so no user has a grant in it: cassio grant --keyspace')
  }
  if (isDone && requiredTls && !input.flag('prefix') && !isOneKeyspace) {
    note('The cluster of the backup required TLS. A restore does not set that: cassio tls require')
  }
  return isComplete(changes) ? 'found' : 'missing'
}

function handoverText(waitMs: number): string {
  return `waiting ${Math.ceil(waitMs / 1000)}s, in case the earlier run still has writes under way`
}

async function cancel(
  { connect, print, note, request }: VerbCall,
  ports: Ports,
): Promise<VerbOutcome> {
  const cancelled = await loadRestore().cancelRestores((await connect()) as CassioClient, ports, {
    ...request,
    onHandover: (waitMs) => note(handoverText(waitMs)),
  })
  const text =
    cancelled > 0
      ? 'the restore was given up; what it has written stays'
      : 'no restore is unfinished'
  await print(text, { cancelled })
  return cancelled > 0 ? 'found' : 'missing'
}
