import type { Logger } from '@cassiopeia/env'
import {
  type AccessEdit,
  type BackupReport,
  CassioError,
  type ClusterMap,
  type EditId,
  type MapChange,
  NO_USERS,
  type RestoreAnswer,
  type RestoreReport,
  type RestoreRun,
} from '@cassiopeia/protocol'
import type { Stamper } from '../../base/clock/stamper'
import type { EditDecision } from '../access/access-calls'
import type { HashedPassword } from '../access/edit-access'
import { EditMemory } from '../access/edit-memory'
import { editOnce } from '../access/edit-once'
import type { MapParts } from '../topology/has-map'
import {
  backupChange,
  checkRestoreRun,
  editIdOf,
  NO_BACKUPS,
  restoreChange,
} from './backups/edit-backups'
import { editHolds, type HoldEdit } from './backups/tombstone-holds'
import type { KeyspaceEditCall, Leader, Propose, SchemaEditCall } from './leader-calls'
import type { MapProposer } from './map-proposer'

export interface MapEditorParts extends MapParts {
  readonly proposer: MapProposer
  readonly stamper: Pick<Stamper, 'passedMs' | 'reading'>
  readonly logger: Logger
  /** Returns the addresses of the members that report old keys with a reserved prefix. */
  readonly withLeftovers: () => readonly string[]
  /** Called after an edit that may require partitions to move. */
  readonly onKeyspacesChanged: () => void
}

/**
 * Edits the users, keyspaces, CQL schema and backup records in the cluster map, while this node
 * leads the voters. Pure functions compute each change, and `MapProposer` hands it to Raft. No
 * change is proposed after `deadlineMs`, the deadline of its caller.
 */
export class MapEditor {
  /** The ids of recent edits, so that a resent edit is applied only once. */
  readonly memory = new EditMemory()

  /** Decides on a change of the CQL schema. The node sets it, since tables lie above this layer. */
  decideSchema!: (call: SchemaEditCall, propose: Propose) => ReturnType<Leader['schema-edit']>

  constructor(private readonly parts: MapEditorParts) {}

  async editAccess(
    edit: AccessEdit<HashedPassword> & EditId & RestoreRun,
    deadlineMs?: number,
  ): Promise<EditDecision> {
    const { proposer, stamper } = this.parts
    let edited: ReturnType<typeof editOnce>
    const make = (map: ClusterMap) => {
      const context = { epoch: map.epoch + 1, passedMs: stamper.passedMs, keyspaces: map.keyspaces }
      edited = editOnce(this.memory.recall(map, edit).access ?? NO_USERS, edit, context)
      return edited && { epoch: map.epoch, access: edited.access }
    }
    const { epoch } = await proposer.changeFor(edit, make, deadlineMs)
    if (edited?.refusal !== undefined) throw edited.refusal
    return { epoch, changed: edited?.changed ?? 0 }
  }

  async editKeyspaces(
    call: KeyspaceEditCall,
    deadlineMs?: number,
  ): ReturnType<Leader['keyspace-edit']> {
    const { proposer, logger, onKeyspacesChanged } = this.parts
    const leader = require('./keyspace-leader') as typeof import('./keyspace-leader')
    const answer = await leader.decideKeyspaceEdit(call, {
      ...this.parts,
      propose: (make) =>
        proposer.decide((map) => {
          checkRestoreRun(map, call)
          return this.checked(map, make(this.memory.recall(map, call)))
        }, deadlineMs),
      checkDeadline: () => proposer.checkDeadline(deadlineMs),
    })
    const { action, name } = call.edit
    logger.info('keyspace change', { epoch: answer.epoch, action, name })
    onKeyspacesChanged()
    return answer
  }

  async editSchema(call: SchemaEditCall, deadlineMs?: number): ReturnType<Leader['schema-edit']> {
    const { membership, proposer, onKeyspacesChanged } = this.parts
    const { authority } = membership.changes
    const { keyspaces } = authority.map!
    const propose: Propose = (make) =>
      proposer.changeFor(call, (map) => this.checked(map, make(map)), deadlineMs)
    const answer = await this.decideSchema(call, propose)
    if (authority.map!.keyspaces !== keyspaces) onKeyspacesChanged()
    return answer
  }

  async recordBackup(report: BackupReport): ReturnType<Leader['backup-report']> {
    const { epoch } = await this.editBackups(backupChange, report)
    return { epoch }
  }

  recordRestore(report: RestoreReport, deadlineMs?: number): Promise<RestoreAnswer> {
    const change: typeof restoreChange = (map, ...rest) =>
      restoreChange(this.memory.recall(map, editIdOf(map, report)), ...rest)
    return this.editBackups(change, report, deadlineMs)
  }

  async editHolds(edit: HoldEdit): ReturnType<Leader['tombstone-hold']> {
    const { proposer, stamper } = this.parts
    const { epoch } = await proposer.decide((map) => {
      const change = editHolds(map, edit, Math.floor(stamper.reading.wallMs))
      return change && { epoch: map.epoch, ...change }
    })
    return { epoch }
  }

  /**
   * Refuses a new keyspace while members hold old keys with a reserved prefix. Such a key may spell
   * the keyspace's id, and its users could then read it (`replica/stored/reserved-keys.ts`).
   */
  private checked(map: ClusterMap, change: MapChange | undefined): MapChange | undefined {
    const known = new Set(map.keyspaces?.map(({ id }) => id))
    const isCreating = change?.keyspaces?.some(({ id }) => !known.has(id))
    const names = isCreating ? this.parts.withLeftovers().join(', ') : ''
    if (names === '') return change
    const message = `no keyspace can be created while members hold keys with a reserved prefix: ${names}`
    const advice =
      'Restart these members with --rename-reserved-keys. cassio status names the keys.'
    throw new CassioError('CASSIO_REFUSED', message, { advice })
  }

  private async editBackups<Report>(
    edit: (map: ClusterMap, report: Report, nowMs: number) => MapChange | undefined,
    report: Report,
    deadlineMs?: number,
  ): Promise<RestoreAnswer> {
    const { proposer, stamper } = this.parts
    const nowMs = Math.floor(stamper.reading.wallMs)
    const make = (current: ClusterMap) => edit(current, report ?? ({} as Report), nowMs)
    const map = await proposer.decide(make, deadlineMs)
    const { repositories: _, ...restores } = map.backups ?? NO_BACKUPS
    return { epoch: map.epoch, nowMs, ...restores }
  }
}
