/**
 * Makes each change of the schema take effect at most once.
 *
 * A node resends a change when the leader's answer is lost, and the first attempt may still be on
 * its way. So the map lists the latest changes, and an attempt that finds its id gets the listed
 * outcome. A resent change is listed even if it has no effect or is refused, because its first
 * attempt could otherwise arrive later and succeed.
 *
 * A change names the epoch that its sender had when it began. If the list has since lost an entry
 * that is newer than this epoch, the change may have been that entry, and is not applied.
 *
 * Rejected: the list of `cluster/access/edit-once.ts`. A test suite would flush the changes of
 * users out of that list within a second.
 */
import { EDIT_ID_BYTES } from '@cassiopeia/protocol'

/** The entries take 3.3 KiB. A node sends one change at a time, so few can overtake a change. */
export const SCHEMA_EDITS_KEPT = 256

/** The list stores an outcome as its index here. */
const OUTCOMES = ['unchanged', 'changed', 'refused'] as const
export type EditOutcome = (typeof OUTCOMES)[number]

const EPOCH_AT = EDIT_ID_BYTES
const OUTCOME_AT = EPOCH_AT + 4
const ENTRY_BYTES = OUTCOME_AT + 1

/** @returns undefined if the change has certainly not been decided yet. */
export function earlierOutcome(
  edits: Buffer,
  editId: Buffer,
  sinceEpoch: number,
): EditOutcome | 'forgotten' | undefined {
  for (let at = 0; at < edits.length; at += ENTRY_BYTES) {
    if (editId.compare(edits, at, at + EDIT_ID_BYTES) === 0)
      return OUTCOMES[edits[at + OUTCOME_AT]!]
  }
  const isFull = edits.length >= SCHEMA_EDITS_KEPT * ENTRY_BYTES
  return isFull && edits.readUInt32BE(EPOCH_AT) > sinceEpoch ? 'forgotten' : undefined
}

/** @param epoch The epoch of the map that will have the entry. */
export function withOutcome(
  edits: Buffer,
  editId: Buffer,
  epoch: number,
  outcome: EditOutcome,
): Buffer {
  const entry = Buffer.alloc(ENTRY_BYTES)
  editId.copy(entry)
  entry.writeUInt32BE(epoch, EPOCH_AT)
  entry[OUTCOME_AT] = OUTCOMES.indexOf(outcome)
  return Buffer.concat([edits, entry]).subarray(-SCHEMA_EDITS_KEPT * ENTRY_BYTES)
}
