/**
 * The rule for reusing a table's name: the members that may lack its drop must not be a quorum.
 * They would acknowledge writes at QUORUM that are meant for the new table, and store them in the
 * dropped one. Pure.
 *
 * Before the leader creates a table, it asks the members whether they have its map. Those that do
 * are the *witnesses*. That map has every earlier drop, and a replica that has a drop refuses the
 * table's number. So if each quorum includes a witness, no write at QUORUM reaches a former table.
 * The map does not record the names of dropped tables, so the rule applies to every new table.
 *
 * A drop needs the same witnesses, so that it does not remove a table that cannot be created again.
 * The tables of a former keyspace of the same name are covered by `topology/freed-names.ts`.
 *
 * Rejected: checking only the drop. The network can be cut between that check and the decision,
 * and nothing keeps a client from creating the table after its `DROP` has timed out.
 */
import { keyspaceIdsOf, type StoredSchema } from '@cassiopeia/cql'
import type { FreedName } from '@cassiopeia/protocol'
import type { MapDraft } from './map-draft'

/** What the leader must find out before it makes an edit. */
export interface WitnessRequest {
  /** The keyspaces whose quorums each need a witness. */
  readonly keyspaceIds: readonly number[]
  /** The names of dropped keyspaces that the edit uses again. */
  readonly reused: readonly FreedName[]
  /** The log of edits. While it stays the same, no table has been dropped. */
  readonly edits: Buffer
}

/** The result of asking the members. */
export interface WitnessReport extends WitnessRequest {
  /** Empty if there are enough witnesses. Otherwise the addresses of the other members. */
  readonly missing: readonly string[]
}

/** Returns the ids of the keyspaces that need witnesses before the draft may be proposed. */
export function keyspacesToWitness({ original, originalSchema, map, schema }: MapDraft): number[] {
  const remaining = keyspaceIdsOf(map)
  // No edit both adds and removes tables.
  const hasOtherTables = (id: number) => tableCount(originalSchema, id) !== tableCount(schema, id)
  return [...keyspaceIdsOf(original)]
    .filter(([name, id]) => !remaining.has(name) || hasOtherTables(id))
    .map(([, id]) => id)
}

/** Whether a report still holds, although the map may have changed in other ways. */
export function isReportFor(
  report: WitnessReport,
  { keyspaceIds, reused, edits }: WitnessRequest,
): boolean {
  return (
    report.edits.equals(edits) &&
    keyspaceIds.every((id) => report.keyspaceIds.includes(id)) &&
    reused.every(({ epoch }) => report.reused.some((each) => each.epoch === epoch))
  )
}

function tableCount({ keyspaces }: StoredSchema, keyspaceId: number): number {
  return keyspaces.find(({ id }) => id === keyspaceId)?.tables.length ?? 0
}
