import {
  type AccessEdit,
  type BackupReport,
  CassioError,
  type ClusterMap,
  type EditId,
  type JoinParams,
  type KeyspaceAnswer,
  type KeyspaceEdit,
  type MapChange,
  type MembersAnswer,
  type MembersParams,
  type MoveReport,
  type RestoreAnswer,
  type RestoreReport,
  type RestoreRun,
} from '@cassiopeia/protocol'
import type { EditDecision } from '../access/access-calls'
import type { HashedPassword } from '../access/edit-access'
import { type Fields, fieldsOf, PeerInterface } from '../topology/peer-interface'
import type { HoldEdit } from './backups/tombstone-holds'

/**
 * The calls that the Raft leader serves for other nodes. The methods are named exactly as on the
 * wire, because nodes forward calls by these names.
 */
export interface Leader {
  members(call: MembersParams): Promise<MembersAnswer>
  /** @returns the encoded cluster map, in which the joining node is a member. */
  join(call: JoinParams): Promise<Buffer>
  /** Changes users, revoked tokens or the TLS mode. */
  access(call: AccessEdit<HashedPassword> & EditId & RestoreRun): Promise<EditDecision>
  'keyspace-edit'(call: KeyspaceEditCall): Promise<Omit<KeyspaceAnswer, 'pending'>>
  /** Changes the CQL schema. See `tables/src/schema/`, which has the rest of the answer. */
  'schema-edit'(call: SchemaEditCall): Promise<{ readonly epoch: number }>
  'backup-report'(call: BackupReport): Promise<{ readonly epoch: number }>
  'restore-report'(call: RestoreReport): Promise<RestoreAnswer>
  'tombstone-hold'(call: HoldEdit): Promise<{ readonly epoch: number }>
  /** Reports that these moving partitions are ready for the next stage of their move. */
  'move-report'(call: MoveReport): Promise<null>
  /** The sender has lost data of these partitions. */
  'move-damage'(call: MoveReport): Promise<null>
}

export interface KeyspaceEditCall extends EditId, RestoreRun {
  readonly edit: KeyspaceEdit
  readonly isRepeat?: boolean
}

export interface SchemaEditCall extends EditId, RestoreRun {
  /** Only the code for tables reads it. */
  readonly edit: unknown
  /** The epoch of the sender's map before its first attempt. */
  readonly sinceEpoch: number
  readonly isRepeat?: boolean
}

/** Proposes the result of `make`, which it calls again after a conflict. */
export type Propose = (make: (map: ClusterMap) => MapChange | undefined) => Promise<ClusterMap>

export type LeaderMethod = keyof Leader

export const BAD_REPORT = 'the report is malformed, or its sender is not a member'

/** The leader's error when it cannot decide on an edit now. The sender tries again. */
export function tooFewVoters(isRepeat = false): CassioError {
  const applied = isRepeat ? 'unknown' : 'none'
  return new CassioError('CASSIO_UNAVAILABLE', 'too few voters answer their leader', { applied })
}

const TIMEOUT_MS = 10_000

/** The calls that any node accepts and forwards to the Raft leader. */
export const LEADER = new PeerInterface<Leader>(
  {
    members: { method: 'members', timeoutMs: TIMEOUT_MS, isAnswer: hasEpoch },
    join: {
      method: 'join',
      timeoutMs: TIMEOUT_MS,
      isAnswer: (answer) => answer instanceof Uint8Array,
    },
    access: { method: 'access', timeoutMs: TIMEOUT_MS, isAnswer: hasEpoch },
    'keyspace-edit': { method: 'keyspace-edit', timeoutMs: TIMEOUT_MS, isAnswer: hasEpoch },
    'schema-edit': { method: 'schema-edit', timeoutMs: TIMEOUT_MS, isAnswer: hasEpoch },
    'backup-report': { method: 'backup-report', timeoutMs: TIMEOUT_MS, isAnswer: hasEpoch },
    'restore-report': { method: 'restore-report', timeoutMs: TIMEOUT_MS, isAnswer: hasEpoch },
    'tombstone-hold': { method: 'tombstone-hold', timeoutMs: TIMEOUT_MS, isAnswer: hasEpoch },
    'move-report': { method: 'move-report', timeoutMs: TIMEOUT_MS, isCall: isReport },
    'move-damage': { method: 'move-damage', timeoutMs: TIMEOUT_MS, isCall: isReport },
  },
  BAD_REPORT,
)

function isReport({ partitions, versions }: Fields): boolean {
  return Array.isArray(partitions) && Array.isArray(versions)
}

function hasEpoch(answer: unknown): boolean {
  return Number.isSafeInteger(fieldsOf<MembersAnswer>(answer).epoch)
}
