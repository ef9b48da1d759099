import { statSync } from 'node:fs'
import {
  type BackupProgress,
  ClientCluster,
  gapsOf,
  type Repository,
  Runner,
  type RunOptions,
  runSchedule,
  type SavedBackup,
  stopBackups,
} from '@cassiopeia/backup'
import type { CassioClient } from '@cassiopeia/client'
import { formatTime, processClock } from '@cassiopeia/env'
import { errorToWire, invalid } from '@cassiopeia/protocol'
import { ProgressMeter } from '@cassiopeia/transfer'
import { renderError } from '../../output/error'
import { renderFileProgress } from '../../output/transfer'
import { formatDuration } from '../../output/units'
import type { VerbCall, VerbOutcome } from '../verb'
import { backupPorts, keyFileOf, openRepository, readKey } from './open-repository'
import { backupToJson, renderBackup, warningsOf } from './render-backup'

const EVERY_MS_MIN = 1_000
/** A `--keep` below this gets a warning: the user may have typed 6m (minutes) for six months. */
const KEEP_MS_USUAL = 86_400_000

/** `cassio backup ADDRESS`: saves one backup, or with `--every` one at each interval. */
export async function runBackup(call: VerbCall): Promise<VerbOutcome> {
  const { input, note, print, style } = call
  const { signal } = call.request
  const everyMs = durationOf(call, 'every', EVERY_MS_MIN)
  const keepMs = input.durationMs('keep')
  const isFull = input.flag('full')
  const startsOver = input.flag('start-over')
  const only = input.text('keyspace')
  if (only === '') throw invalid('--keyspace needs a name')
  const ports = backupPorts()
  const repository = openRepository(call, ports)
  const client = call.client as CassioClient
  if (input.flag('stop')) return stop(call, repository.address)
  if (keyFileOf(call) === undefined && !input.flag('unencrypted')) {
    throw invalid(
      'a backup needs --key-file FILE, or --unencrypted',
      'Make a key with: cassio secret > backup.key. Keep a copy of it at another place.',
    )
  }
  if (keepMs !== undefined && keepMs < KEEP_MS_USUAL) {
    note(
      `warning: --keep ${input.text('keep')} lets you go back only ${formatDuration(keepMs)} ` +
        'before the last full backup. m means minutes; for months give days, such as 180d',
    )
  }
  const cluster = new ClientCluster(client, ports)
  const options = {
    everyMs,
    keepMs,
    only,
    leavesFilesInPlace: input.flag('files-in-place'),
    onProgress: progressOf(call),
    onWait: () => note(`waiting for another backup to ${repository.address}`),
  }
  const runner = withCurrentKey(call, repository, (own) => new Runner(cluster, own, ports, options))
  const show = async (backup: SavedBackup) => {
    await print(renderBackup(backup), backupToJson(backup))
    for (const warning of warningsOf(backup)) note(`warning: ${warning}`)
  }
  if (everyMs === undefined) {
    await call.connect()
    const backup = (await runner.backUp({ isFull, startsOver, signal })) as SavedBackup
    await show(backup)
    return gapsOf(backup.manifest) === undefined ? 'found' : 'missing'
  }
  note(`saving a restore point in ${repository.address} every ${formatDuration(everyMs)}`)
  await runSchedule(runner, ports, {
    everyMs,
    isFull,
    startsOver,
    signal,
    onSaved: show,
    onSkipped: (atMs, nextInMs) =>
      note(
        `there is a restore point from ${formatTime(atMs)}; the next is due in ${formatDuration(nextInMs)}`,
      ),
    onFailure: (error, nextInMs) => {
      const time = formatTime(ports.clock.wallMs())
      const text = `${time} the backup has failed, and is repeated in ${formatDuration(nextInMs)}`
      note(`${text}\n${renderError(error, style)}`, { error: errorToWire(error), nextInMs })
    },
  })
  return 'found'
}

/**
 * Returns a backup runner that rereads the key file before each backup, so that scheduled backups
 * pick up a new key. A file that can be read only once, such as a pipe, is not reread.
 */
function withCurrentKey(
  call: VerbCall,
  repository: Repository,
  create: (own: Repository) => Runner,
) {
  let current = repository
  let runner = create(current)
  return {
    announce: () => runner.announce(),
    async backUp(options: RunOptions) {
      const path = keyFileOf(call)
      if (path !== undefined && statSync(path, { throwIfNoEntry: false })?.isFile()) {
        const next = current.withKey(readKey(call)!)
        // A new key needs a new runner, so that one chain of increments does not mix two keys.
        if (next !== current) runner = create(next)
        current = next
      }
      return runner.backUp(options)
    },
  }
}

async function stop(call: VerbCall, address: string): Promise<VerbOutcome> {
  const others = ['every', 'keep', 'keyspace', 'full', 'start-over', 'files-in-place']
  const other = others.find((name) => call.input.flag(name))
  if (other !== undefined) throw invalid(`--stop and --${other} exclude each other`)
  await stopBackups((await call.connect()) as CassioClient, address)
  await call.print(`the cluster expects no more backups to ${address}`, { stopped: address })
  return 'found'
}

function durationOf({ input }: VerbCall, name: string, minMs: number): number | undefined {
  const ms = input.durationMs(name)
  if (ms === undefined || ms >= minMs) return ms
  throw invalid(`--${name} must be at least ${formatDuration(minMs)}`)
}

/** Returns a progress callback that restarts its rate and estimate at each step of a backup. */
function progressOf({ showProgress }: VerbCall): (progress: BackupProgress) => void {
  let last: BackupProgress | undefined
  let meter: ProgressMeter
  return (progress) => {
    const { step, bytes, share } = progress
    if (step !== last?.step || last.point !== progress.point) {
      const what = step === 'cells' ? 'data' : 'files'
      meter = new ProgressMeter(processClock.nowMs, (...shown) =>
        showProgress(`${what} ${renderFileProgress(...shown)}`),
      )
    }
    last = progress
    meter.update(() => ({ keys: bytes, bytes, share }))
  }
}
