import { tmpdir } from 'node:os'
import {
  type Changes,
  choosePoint,
  loadRestore,
  openPoint,
  type Replicas,
  type RestoreOptions,
  type RestoreResult,
  type RestoreSource,
  Scratch,
} from '@cassiopeia/backup'
import type { CassioClient } from '@cassiopeia/client'
import { formatTime, type Ports, processClock } from '@cassiopeia/env'
import { DEFAULT_KEYSPACE, parseFactors } from '@cassiopeia/protocol'
import { ProgressMeter } from '@cassiopeia/transfer'
import { renderTransfer } from '../../output/transfer'
import { formatBytes, formatDuration } from '../../output/units'
import { interrupted } from '../transfer/progress'
import { invalid, type VerbCall, type VerbInput, type VerbOutcome } from '../verb'
import { exportToFile } from './export-point'
import { backupPorts, openRepository } from './open-repository'
import { askForPoint, parseMoment } from './point-choice'
import { remarksOn, renderChanges, renderPoint } from './render-restore'

const POLL_MS = 250
/** Without a terminal, as in a job, progress is a line at this interval. */
const LOG_EVERY_MS = 30_000

/** The options that cannot be given with each of these. */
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
    'home-only',
  ],
  once: ['keyspace', 'prefix', 'missing', 'yes'],
  cancel: ['at', 'keyspace', 'prefix', 'missing', 'dry-run', 'once', 'to'],
})

/** `cassio restore ADDRESS`. */
export async function runRestore(call: VerbCall): Promise<VerbOutcome> {
  const { input } = call
  checkOptions(input)
  const ports = backupPorts()
  if (input.flag('cancel')) return cancel(call, ports)
  checkKeyspaceIsNamed(call)
  const atMs = input.parsed('at', (text) => parseMoment(text, ports.clock.wallMs()))
  const repository = openRepository(call, ports)
  const scratch = new Scratch(ports, tmpdir())
  const progress = new RestoreProgress(call)
  try {
    if (input.flag('to')) {
      const point = await openPoint(repository, await askForPoint(call, repository, atMs), scratch)
      if (!input.flag('json')) call.note(`using ${renderPoint(point, ports.clock.wallMs())}`)
      return await exportToFile(call, point, scratch)
    }
    const client = (await call.connect()) as CassioClient
    // A new cluster may have begun its own backups at the same address.
    const except = input.flag('once') ? client.clusterMap().clusterId : undefined
    const source: RestoreSource = {
      address: repository.address,
      choice: JSON.stringify([input.text('cluster'), input.text('at')]),
      async open(name) {
        const chosen = await (name === undefined
          ? askForPoint(call, repository, atMs, except)
          : choosePoint(repository, { name }))
        return openPoint(repository, chosen, scratch)
      },
    }
    const options = optionsOf(call, ports, scratch, progress)
    const result = await loadRestore().restore(client, source, options)
    progress.stop()
    return await printResult(call, result, progress.elapsedMs)
  } catch (error) {
    progress.stop()
    if (!progress.hasWritten) throw error
    const message = 'the restore is unfinished; to continue it, repeat the command'
    if (call.request.signal.aborted) throw interrupted(call, undefined, `interrupted: ${message}`)
    call.note(message)
    throw error
  } finally {
    await scratch.close()
  }
}

function checkOptions(input: VerbInput): void {
  for (const [name, others] of Object.entries(EXCLUDED)) {
    const other = others.find((each) => input.flag(name) && input.flag(each))
    if (other !== undefined) throw invalid(`--${name} and --${other} exclude each other`)
  }
  if (input.operands.length === 0 && !input.flag('cancel')) {
    throw invalid('restore needs ADDRESS, as it was given to cassio backup')
  }
  if (input.flag('as') && !input.flag('keyspace')) throw invalid('--as needs --keyspace')
  const empty = ['keyspace', 'as'].find((name) => input.text(name) === '')
  if (empty !== undefined) throw invalid(`--${empty} needs a name`)
  // An empty variable in a script must not turn the restore of a prefix into that of everything.
  if (input.data('prefix')?.length === 0) {
    throw invalid('the prefix is empty; to restore everything, leave out --prefix')
  }
}

/** A user who works in one keyspace would not expect changes in others, and the reverse. */
function checkKeyspaceIsNamed({ input, hostKeyspace = DEFAULT_KEYSPACE }: VerbCall): void {
  if (hostKeyspace === DEFAULT_KEYSPACE || input.flag('keyspace')) return
  throw invalid(
    `a restore does not take its keyspace, ${hostKeyspace}, from the shell or CASSIO_KEYSPACE`,
    `Add --keyspace ${hostKeyspace}. To restore all keyspaces, change to the default one first.`,
  )
}

function optionsOf(
  call: VerbCall,
  ports: Ports,
  scratch: Scratch,
  progress: RestoreProgress,
): RestoreOptions {
  const { input, note } = call
  const prefix = input.data('prefix')
  return {
    ...{ ports, scratch, signal: call.request.signal, timeoutMs: call.request.timeoutMs },
    prefix: prefix === undefined ? undefined : Buffer.from(prefix),
    keyspace: input.text('keyspace'),
    as: input.text('as'),
    replicas: input.parsed('rf', parseReplicas),
    isHomeOnly: input.flag('home-only'),
    onlyMissing: input.flag('missing'),
    isOnce: input.flag('once'),
    isDryRun: input.flag('dry-run'),
    skipsUsers: input.flag('skip-users'),
    skipsFences: input.flag('skip-fences'),
    ignoresSpace: input.flag('ignore-space'),
    onPoint(point, done) {
      if (input.flag('json')) return
      if (prefix !== undefined && !input.flag('keyspace') && point.keyspaces !== undefined) {
        note('--prefix concerns the default keyspace. For another one, add --keyspace NAME.')
      }
      const which = renderPoint(point, ports.clock.wallMs())
      note(
        done === undefined
          ? `using ${which}`
          : `continuing at ${Math.floor(done * 100)}% with ${which}`,
      )
    },
    onPass: (kind, pass) => progress.follow(kind, pass),
    confirm(plan) {
      progress.stop()
      return confirm(call, plan)
    },
  }
}

function parseReplicas(text: string): Replicas {
  return /^\d+$/.test(text) ? { replicationFactor: Number(text) } : { factors: parseFactors(text) }
}

async function confirm({ input, ask, client }: VerbCall, plan: Changes): Promise<boolean> {
  if (input.flag('yes')) return true
  const changes = renderChanges(plan, false)
  if (ask === undefined) {
    const line = changes.replaceAll('\n', '; ').replaceAll('  ', ' ')
    throw invalid(
      `the cluster has data, and there is no terminal to confirm this: ${line}`,
      'To skip the question, add --yes.',
    )
  }
  const { address } = client.clusterMap().members[0]!
  const answer = await ask(`${changes}\nChange the cluster of ${address}? Type yes to continue: `)
  return answer.trim().toLowerCase() === 'yes'
}

async function printResult(
  { print, note, input }: VerbCall,
  result: RestoreResult,
  elapsedMs: number,
): Promise<VerbOutcome> {
  const { outcome } = result
  if (result.outcome === 'done-before') {
    const { from, point, activeAtMs } = result.record
    const time = formatTime(activeAtMs)
    const text = `nothing to do: this cluster was restored from ${from} at ${time}`
    await print(text, { outcome, point })
    return 'found'
  }
  const { point, changes, requiredTls } = result
  const { name, clusterId: cluster, takenAtMs } = point
  const json = {
    outcome,
    point: name,
    cluster,
    takenAtMs,
    ...changes,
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
  for (const remark of remarksOn(changes.leftOut)) note(remark)
  if (isDone && input.flag('keyspace') && changes.keyspaces.added > 0 && mayHaveUsers) {
    note('The keyspace is new, so no user has a grant in it: cassio grant --keyspace')
  }
  if (isDone && requiredTls && !input.flag('prefix') && !input.flag('keyspace')) {
    note('The cluster of the backup required TLS. A restore does not set that: cassio tls require')
  }
  return changes.leftOut.collections.length > 0 ? 'missing' : 'found'
}

async function cancel({ connect, print }: VerbCall, ports: Ports): Promise<VerbOutcome> {
  const cancelled = await loadRestore().cancelRestores((await connect()) as CassioClient, ports)
  const text =
    cancelled > 0
      ? 'the restore was given up; what it has written stays'
      : 'no restore is unfinished'
  await print(text, { cancelled })
  return cancelled > 0 ? 'found' : 'missing'
}

type Pass = Parameters<NonNullable<RestoreOptions['onPass']>>

/** Shows the progress of each pass of a restore. */
class RestoreProgress {
  hasWritten = false
  private readonly startedMs = processClock.nowMs()
  private timer: NodeJS.Timeout | undefined

  constructor(private readonly call: VerbCall) {}

  get elapsedMs(): number {
    return processClock.nowMs() - this.startedMs
  }

  follow(kind: Pass[0], pass: Pass[1]): void {
    const { isWatched, showProgress, note } = this.call
    this.stop()
    this.hasWritten ||= kind === 'write'
    const doing = kind === 'write' ? 'restoring' : 'comparing'
    const meter = new ProgressMeter(processClock.nowMs, (progress, ...pace) => {
      const text = `${doing} ${renderTransfer(progress, ...pace)}`
      if (isWatched) showProgress(text)
      else note(text, { pass: kind, ...progress })
    })
    const read = () => {
      const { keys, bytes } = pass.changes
      const count = keys.added + keys.changed + keys.deleted + keys.unchanged
      return { keys: count, bytes, share: pass.progress.done }
    }
    this.timer = setInterval(() => meter.update(read), isWatched ? POLL_MS : LOG_EVERY_MS)
  }

  stop(): void {
    clearInterval(this.timer)
  }
}
