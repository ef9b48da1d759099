import type { CassioClient } from '@cassiopeia/client'
import { FILES_PREFIX } from '@cassiopeia/files'
import {
  type CassioError,
  CELL_HEADER_BYTES,
  DEFAULT_KEYSPACE,
  type KeyspaceInfo,
  Permissions,
  type RestoreAnswer,
  type RestoreRecord,
  sha256Hex,
} from '@cassiopeia/protocol'
import type { Scratch } from '../cells/scratch'
import type { SavedPoint } from '../repository/saved-point'
import {
  type Changes,
  changesAnything,
  noChanges,
  replacesAnything,
  type TestRestore,
} from './changes'
import {
  type Caller,
  checkGrants,
  checkKeyspaceGrants,
  checkLevel,
  checkMayLinkFiles,
  checkMayRestoreUsers,
  lackOfSpace,
} from './checks'
import { CANCELLED, chooseStart, type Start } from './choose-start'
import { LeaseGuard } from './lease-guard'
import { type KeyspaceChoice, routesOf } from './plan-keyspaces'
import type { TargetFacts } from './propose-line'
import { type PassParts, RestorePass } from './restore-pass'
import {
  checkAll,
  type LabeledPoint,
  type LackingKeyspace,
  type Proposal,
  type RestorePlan,
} from './restore-plan'
import { formatPosition, ProgressReporter, parsePosition, sendReport } from './restore-record'
import { type Destination, RestoredKeyspaces, servingKeyspaces } from './restored-keyspaces'
import { awaitHandover, nameRun, type OnHandover, RunLease } from './run-lease'
import { SavedNames } from './saved-names'
import {
  accessOf,
  countUsers,
  grantCreated,
  knownUsers,
  previewUsers,
  restoreUsers,
} from './saved-users'
import { chooseTables, presentTables } from './table-choice'
import { onlyRestored, type RestorePorts, Target, type TargetOptions } from './target'

export { cancelRestores } from './cancel-restores'

/**
 * Restores a point (one backup) with ordinary writes and new stamps, so the target cluster may have
 * any size. The cluster map keeps a *record* of the restore. If one *run* of the command is
 * interrupted, a later run continues from that record.
 *
 * 1. `choose-start` decides from the record whether to continue an earlier run.
 * 2. `repository-source` finds the point, and `checks` refuses a restore that would fail halfway.
 * 3. Unless the cluster is empty, a first pass (`restore-pass`) only counts the changes. The user
 *    confirms them, along with any choices that the restore proposes (`restore-plan`).
 * 4. `restored-keyspaces` creates the missing keyspaces. The run becomes the record's owner, and
 *    from then on `restore-record` saves the run's position in the record. `run-lease` stops
 *    the writes of a former owner.
 * 5. A second pass writes (`contents-writer`), and deletes what the point lacks (`saved-names`).
 *    It fills new CQL tables, which replace the present ones at its end (`../tables`).
 * 6. The keyspaces get their quotas, and `saved-users` restores the users. Users come last, so that
 *    their programs never see half the data.
 * 7. The record is marked as ended.
 *
 * Each step may be repeated, and a position is saved only when all writes before it were
 * acknowledged at QUORUM (with datacenters, EACH_QUORUM). So a run may be killed at any moment.
 *
 * @see docs/internals/backups.md
 */

export interface RestoreSource {
  /** The repository's address. */
  readonly address: string
  /** The text that specifies the point. Giving the same text resumes an unfinished restore. */
  readonly choice: string
  /** Opens the point with this name, or else the one that the user has chosen. */
  open(name: string | undefined, target?: TargetFacts): Promise<SavedPoint>
  /** The choices that `open` has made, and that the user has yet to accept. */
  readonly proposals?: readonly Proposal[]
  /** Returns the last earlier point that has `keyspace`, which the open point lacks. */
  pointWith?(keyspace: string): Promise<LabeledPoint | undefined>
}

export interface RestoreOptions extends KeyspaceChoice, Pick<TargetOptions, 'isHomeOnly'> {
  readonly ports: RestorePorts
  readonly scratch: Scratch
  /** Restores only the keys with this prefix, of one keyspace, and no files, tables or users. */
  readonly prefix?: Buffer | undefined
  /** Restores only the CQL table with this name, in `keyspace`. */
  readonly table?: string | undefined
  /** Only adds the keys and files that are missing; changes and deletes nothing. */
  readonly onlyMissing?: boolean | undefined
  /** Restores only into a new cluster, and does nothing if the cluster was restored before. */
  readonly isOnce?: boolean | undefined
  readonly isDryRun?: boolean | undefined
  readonly skipsUsers?: boolean | undefined
  readonly skipsFences?: boolean | undefined
  readonly ignoresSpace?: boolean | undefined
  readonly trial?: TestRestore | undefined
  /** Asks whether to go on. Called only if the plan has changes or proposals to confirm. */
  confirm(plan: RestorePlan): Promise<boolean>
  /** Called when the point is open. @param done The fraction that an earlier run has restored. */
  onPoint?(point: SavedPoint, done: number | undefined, proposals: readonly Proposal[]): void
  /** Called when a pass begins. Its progress can be read at any time. */
  onPass?(kind: 'compare' | 'write', pass: Pick<RestorePass, 'changes' | 'progress'>): void
  readonly signal?: AbortSignal | undefined
  /** The time limit of each request. */
  readonly timeoutMs?: number | undefined
  readonly onHandover?: OnHandover
  /** How often the position is saved. Default: `RESTORE_REPORT_MS`. */
  readonly reportEveryMs?: number | undefined
}

export type RestoreResult =
  | {
      readonly outcome: 'done-before'
      readonly record: RestoreRecord
      /** Whether that earlier restore has restored all data. */
      readonly wasComplete: boolean
    }
  | {
      readonly outcome: 'restored' | 'planned' | 'declined'
      readonly point: SavedPoint
      /** What this run has changed. For 'planned' and 'declined': what it would change. */
      readonly changes: Changes
      /** Whether the cluster that was backed up required TLS. That setting is not restored. */
      readonly requiredTls: boolean
    }

/** The timeout for saving the last position after a failure. */
const LAST_REPORT_MS = 2_000
/** How many keys are inspected at a time, to see if the cluster has any key without a lease. */
const INSPECTED_KEYS_MAX = 128
const NO_PREFIX = Buffer.alloc(0)

/** @throws CassioError; CASSIO_ABORTED after `signal`. */
export async function restore(
  client: CassioClient,
  source: RestoreSource,
  options: RestoreOptions,
): Promise<RestoreResult> {
  const target = new Target(client, options.ports, options)
  try {
    return await new RestoreRun(target, source, options).run()
  } catch (error) {
    throw target.failure(error)
  } finally {
    target.end()
  }
}

function loadTables(): typeof import('../tables/table-restorer') {
  return require('../tables/table-restorer') as typeof import('../tables/table-restorer')
}

class RestoreRun {
  private readonly id: string
  private readonly prefix: Buffer
  private readonly onlyMissing: boolean
  private readonly isFull: boolean
  /** Set if only one keyspace is restored: its name in the point, and its name in the cluster. */
  private readonly only: { readonly keyspace: string; readonly as: string } | undefined
  private readonly withFiles: boolean
  private readonly request: string

  constructor(
    private readonly target: Target,
    private readonly source: RestoreSource,
    private readonly options: RestoreOptions,
  ) {
    const { prefix = NO_PREFIX, onlyMissing = false, table } = options
    const isWhole = prefix.length === 0 && table === undefined
    this.id = options.ports.random.bytes(8).toString('hex')
    this.prefix = prefix
    this.onlyMissing = onlyMissing
    const { keyspace = isWhole ? undefined : DEFAULT_KEYSPACE, as = keyspace } = options
    this.only = keyspace === undefined ? undefined : { keyspace, as: as! }
    this.isFull = keyspace === undefined && !onlyMissing
    const isDefault = [keyspace, as].every(
      (name) => (name ?? DEFAULT_KEYSPACE) === DEFAULT_KEYSPACE,
    )
    this.withFiles = isWhole && isDefault
    const words = [source.address, source.choice, prefix.toString('hex'), onlyMissing]
    if (options.keyspace !== undefined) words.push(keyspace!, as!)
    if (table !== undefined) words.push(table)
    this.request = sha256Hex(JSON.stringify(words))
  }

  async run(): Promise<RestoreResult> {
    const { target, options, prefix, onlyMissing, isFull, request, only, withFiles } = this
    const caller = await this.askCaller()
    const { permissions } = caller
    if (withFiles || only?.as === DEFAULT_KEYSPACE) checkGrants(caller, prefix)
    // A user limited to a prefix may not use the record, so such a user's restore cannot resume.
    const known =
      permissions.write.isAll && permissions.read.isAll
        ? await sendReport(target, { action: 'read' })
        : undefined
    const serving = await target.retried(() => servingKeyspaces(target))
    const hasKeys = await this.findKey(permissions, serving)
    const present = await presentTables(target)
    const hasData =
      hasKeys ||
      present.some(({ keyspace }) => keyspace === (only?.as ?? keyspace)) ||
      (withFiles && permissions.has('read-files') && (await this.findFile()))
    const isOnce = options.isOnce === true
    const start: Start = known
      ? chooseStart({ known, request, isFull, isOnce, hasData })
      : { do: 'begin-unrecorded' }
    if (start.do === 'nothing') {
      const { ended } = start
      const wasComplete = ended.position === '' || !parsePosition(ended.position).gaps
      return { outcome: 'done-before', record: ended, wasComplete }
    }

    const record = 'record' in start ? start.record : undefined
    const map = target.client.clusterMap()
    const wasRestored = known?.fullRestore?.isEnded === true
    const point = await this.source.open(record?.point, { clusterId: map.clusterId, wasRestored })
    const earlier = record && parsePosition(record.position)
    const routes = routesOf(point, only ?? {})
    const withKeys = options.table === undefined
    const isKeysOnly = prefix.length > 0 || onlyMissing
    const choice = chooseTables(point, routes, present, { only: options.table, isKeysOnly })
    const keyspaces = new RestoredKeyspaces(target, routes, serving, {
      replicas: options.replicas,
      datacenterNames: options.datacenterNames,
      skipsFences: options.skipsFences === true,
      isRoot: permissions.isRoot,
      keepsSettings: isKeysOnly || !withKeys,
      created: earlier?.keyspaces?.created ?? [],
    })
    // Do not resume if the cluster was emptied or its keyspaces changed: earlier writes are lost.
    const continues = start.do === 'continue' && earlier?.keyspaces?.ids === keyspaces.mark?.ids
    const resumed = continues && (hasKeys || earlier?.tables) ? earlier : undefined
    const fits = keyspaces.fits.filter(({ isAsSaved }) => !isAsSaved)
    const proposals = [...(this.source.proposals ?? [])]
    const lacking = record === undefined ? await this.findLacking(keyspaces) : []
    if (lacking.length > 0) proposals.push({ about: 'lacking', keyspaces: lacking })
    if (fits.length > 0) proposals.push({ about: 'replicas', fits })
    options.onPoint?.(point, resumed && record?.done, proposals)
    const { users, tls } = accessOf(point)
    const withUsers = only === undefined && options.skipsUsers !== true && users.length > 0
    checkAll([
      () => checkLevel(map, point),
      () => keyspaces.checkChoice(),
      () => checkKeyspaceGrants(caller, keyspaces, prefix),
      () => withUsers && checkMayRestoreUsers(caller, point),
      () => withFiles && checkMayLinkFiles(caller, point),
    ])

    const tables =
      choice.schemas.length > 0
        ? new (loadTables().TableRestorer)({ target, point, keyspaces, choice })
        : undefined
    await tables?.check()

    const position = (hasKeys ? resumed : undefined) ?? {
      restoreId: earlier?.restoreId ?? this.id,
      // A restore into an empty cluster writes blindly, without comparing.
      isBlind: !hasData || (continues && earlier?.isBlind === true),
      after: undefined,
      fileBytes: 0,
      tables: resumed?.tables,
    }
    const { isBlind } = position
    const { partitionBits } = map
    const foundId = (savedId: number) => keyspaces.all.get(savedId)?.found?.id
    const names =
      isBlind || onlyMissing || !withKeys
        ? undefined
        : new SavedNames(partitionBits, options.scratch, foundId)
    const parts: PassParts = {
      target,
      point,
      scratch: options.scratch,
      prefix,
      names,
      keyspaces,
      withFiles,
      withKeys,
      tables,
      tableChanges: choice.changes,
      nowMs: await target.passedMs(),
      start: position,
    }
    // A new cluster keeps the users that were added to it, such as the user for its backups. The
    // cluster that the point was taken from does not count as new, even if it has lost all data.
    const isNew = isOnce || point.clusterId !== map.clusterId
    const keepsUsers = onlyMissing || (isNew && (isBlind || earlier?.isBlind === true))
    const userCounts = withUsers ? await countUsers(target, point, keepsUsers) : undefined
    // A keyspace that is yet to be created stands under its saved id.
    const idOf = (savedId: number) =>
      keyspaces.all.has(savedId) ? (keyspaces.all.get(savedId)!.id ?? savedId) : undefined
    const memberships = withUsers ? await previewUsers(target, point, keepsUsers, idOf) : []
    const changesUsers = (userCounts?.changed ?? 0) > 0
    const facts = { point, requiredTls: tls === 'required' }
    const plan = await this.plan(parts, permissions, changesUsers)
    if (plan !== undefined) {
      Object.assign(plan.users, userCounts)
      plan.leftOut.memberships = memberships
      Object.assign(plan.keyspaces, keyspaces.counts)
      if (options.isDryRun) return { outcome: 'planned', changes: plan, ...facts }
    }
    // A continued restore asks again only if it would replace or delete something.
    const matters = record === undefined ? changesAnything : replacesAnything
    const changes = plan && (!isBlind || changesUsers) && matters(plan) ? plan : undefined
    if ((changes || proposals.length > 0) && !(await options.confirm({ proposals, changes }))) {
      return { outcome: 'declined', changes: plan ?? noChanges(), ...facts }
    }
    // Advance the stamps past the backup's time, so that new fencing tokens exceed all old ones.
    // The restored keys alone would not ensure that: a token may never have been written to a key.
    const [{ fences }] = [...keyspaces.all.values()] as [Destination]
    await target.retried(async () => fences?.passTime(point.takenAtMs))
    await keyspaces.create()
    const marked = { ...parts, start: { ...position, keyspaces: keyspaces.mark } }
    const pass = new RestorePass(marked, {
      isDry: false,
      isBlind,
      onlyMissing,
      trial: options.trial,
    })
    const write = async () => {
      options.onPass?.('write', pass)
      await keyspaces.liftQuotas()
      await pass.run()
      await keyspaces.finish()
      Object.assign(pass.changes.keyspaces, keyspaces.counts)
      if (!withUsers) return
      pass.changes.leftOut.memberships = await previewUsers(target, point, keepsUsers, idOf)
      const kept = keepsUsers ? await knownUsers(target, point) : []
      Object.assign(pass.changes.users, await restoreUsers(target, point, keepsUsers, idOf))
      await grantCreated(target, kept, keyspaces.created)
      if (!onlyMissing) pass.changes.leftOut.users.push(...kept.map(({ name }) => name))
    }
    if (start.do === 'begin-unrecorded') await write()
    else await this.recorded(known!, point, pass, resumed ? record!.done : 0, write)
    return { outcome: 'restored', changes: pass.changes, ...facts }
  }

  /**
   * Finds earlier points that have the keyspaces which this point lacks. Nodes often die one by
   * one, so the last point before a disaster may be incomplete.
   */
  private async findLacking(keyspaces: RestoredKeyspaces): Promise<LackingKeyspace[]> {
    const found: LackingKeyspace[] = []
    for (const { name, isLacking } of keyspaces.all.values()) {
      const earlier = isLacking ? await this.source.pointWith?.(name) : undefined
      if (earlier !== undefined) found.push({ name, earlier })
    }
    return found
  }

  private async askCaller(): Promise<Caller> {
    const { client, request } = this.target
    const whoami = await this.target.retried(() => client.access.whoami({ signal: request.signal }))
    const permissions = whoami.isRoot ? Permissions.ROOT : Permissions.of(whoami)
    return { permissions, isOpen: whoami.method === 'none' }
  }

  /** Whether the caller sees any key in the keyspaces that the restore may concern. */
  private async findKey(
    permissions: Permissions,
    others: readonly KeyspaceInfo[],
  ): Promise<boolean> {
    const { target, only } = this
    const readable = others.filter(({ id }) => permissions.inKeyspace(id).mayRead(this.prefix))
    for (const name of [DEFAULT_KEYSPACE, ...readable.map((each) => each.name)]) {
      if (name !== (only?.as ?? name)) continue
      if (await this.findKeyIn(target.control.clientIn(name), permissions.isRoot)) return true
    }
    return false
  }

  /** Whether the keyspace has a key. For root, keys that leases hold do not count. */
  private async findKeyIn(client: CassioClient, isRoot: boolean): Promise<boolean> {
    const { target } = this
    const guard = new LeaseGuard(target, client, isRoot)
    const batch: Buffer[] = []
    const hasUnleased = async () => {
      const inspect = (key: Buffer) => target.retried(() => guard.inspect(key))
      const found = await Promise.all(batch.splice(0).map(inspect))
      return found.some(({ isLeased, isMissing }) => !isLeased && !isMissing)
    }
    for await (const key of onlyRestored(target.keys(NO_PREFIX, client))) {
      if (!isRoot) return true
      if (batch.push(key) === INSPECTED_KEYS_MAX && (await hasUnleased())) return true
    }
    return hasUnleased()
  }

  private async findFile(): Promise<boolean> {
    for await (const _ of this.target.keys(FILES_PREFIX)) return true
    return false
  }

  /**
   * Counts the changes, and checks the size of each value and the free space.
   * @returns undefined if this pass is not needed: the cluster is empty, and the whole point fits.
   */
  private async plan(
    parts: PassParts,
    permissions: Permissions,
    changesUsers: boolean,
  ): Promise<Changes | undefined> {
    const { target, options, onlyMissing } = this
    const { point, start } = parts
    const { isBlind } = start
    const checksSpace = options.ignoresSpace !== true && permissions.has('metrics')
    const status = checksSpace ? await target.retried(() => target.client.status()) : undefined
    // The point's sizes are upper bounds: they include versions that later increments replaced.
    const fits =
      point.valueBytesMax <= target.control.valueBytesMax &&
      (status === undefined || lackOfSpace(status, point.bytes) === undefined)
    if (isBlind && fits && !changesUsers && options.isDryRun !== true) return undefined
    const pass = new RestorePass(parts, { isDry: true, isBlind, onlyMissing, trial: options.trial })
    options.onPass?.('compare', pass)
    await pass.run()
    const { keys, bytes } = pass.changes
    const lack =
      status && lackOfSpace(status, bytes + (keys.added + keys.changed) * CELL_HEADER_BYTES)
    if (lack !== undefined) throw lack
    return pass.changes
  }

  /** Runs `write` as the owner of the cluster's record, and ends the record if it succeeds. */
  private async recorded(
    known: RestoreAnswer,
    point: SavedPoint,
    pass: RestorePass,
    doneBefore: number,
    write: () => Promise<void>,
  ): Promise<void> {
    const { target, isFull, request } = this
    const previous = isFull ? known.fullRestore : known.partialRestore
    const run = nameRun(this.id, previous, target.request.timeoutMs)
    const position = formatPosition(pass.progress.position)
    const names = { run, request, from: this.source.address, point: point.name }
    // `known` is old if the comparison or the user has taken long.
    const { epoch: sinceEpoch } = await sendReport(target, { action: 'read' })
    const beginAfter = (record: RestoreRecord | undefined) =>
      sendReport(target, {
        action: 'begin',
        isFull,
        after: record?.run ?? '',
        wasUnfinished: record?.isEnded === false,
        sinceEpoch,
        ...names,
        done: doneBefore,
        position,
      })
    await beginAfter(previous).catch((error: CassioError) => {
      if (error.code !== 'CASSIO_REFUSED' || previous?.request !== CANCELLED) throw error
      // `--cancel` may have removed its record since this run read it.
      return beginAfter(undefined)
    })
    await RunLease.hold(target, run)
    // A resumed pass first skips what is done, so keep the progress from going backwards.
    const read = () => ({ ...pass.progress, done: Math.max(doneBefore, pass.progress.done) })
    if (previous?.isEnded === false) {
      // There is no progress yet, but the reports show in the status that the run is alive.
      const waiting = new ProgressReporter(target, run, position, read)
      await awaitHandover(target, [previous.run], this.options.onHandover).finally(() =>
        waiting.close(),
      )
    }
    const reporter = new ProgressReporter(target, run, position, read, this.options.reportEveryMs)
    try {
      await write()
    } catch (error) {
      reporter.close()
      target.end(target.failure(error))
      await reporter.report(LAST_REPORT_MS)
      throw error
    }
    reporter.close()
    // Record what was left out, so that a repeat of the command does not report it as restored.
    const { restoreId, isBlind, gaps: count = 0 } = pass.progress.position
    const gaps = count + pass.changes.leftOut.keyspaces.length
    const last = { restoreId, isBlind, fileBytes: 0, after: undefined, gaps }
    await sendReport(target, { action: 'end', run, position: gaps > 0 ? formatPosition(last) : '' })
  }
}
