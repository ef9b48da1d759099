import { cellKey, type RepairFetch, totalLength } from '@cassiopeia/protocol'
import { uncovered } from '../replica/read-cell'
import { SourceFailure, type Streams } from '../replica/streams'
import { isStatementCell, statementEntries } from '../statement-copies/whole-rule'
import type { Participant } from './repair-calls'

/** Larger CQL partitions are streamed, because the link may be a slow one between datacenters. */
const MESSAGE_BYTES_MAX = 256 * 1024

export interface LostStatements extends Pick<RepairFetch, 'epoch' | 'partition' | 'isSalvage'> {
  /** Only cells with later stamps are restored. */
  readonly aboveMs: number
  /** See `RepairRestore`. */
  readonly provenMs: number
}

/**
 * Restores cells of CQL statements that a replica has lost. The replica may have lost any other
 * cell too, proven or not, so it gets each affected CQL partition as a whole (`whole-rule.ts`).
 *
 * @returns the number of bytes that were copied.
 */
export async function restoreStatements(
  streams: Streams,
  { from, to }: { readonly from: Participant; readonly to: Participant },
  lost: readonly Buffer[],
  call: LostStatements,
): Promise<number> {
  let bytes = 0
  for (let left = lost; left.length > 0; ) {
    const keys = left.map((cell) => cellKey(cell, 0))
    const found = await from.peer
      .fetch({ ...call, keys, wholeBytesMax: MESSAGE_BYTES_MAX })
      .catch(SourceFailure.of)
    if (found instanceof SourceFailure) throw found
    const cells = found.cells.filter((cell) => isStatementCell(cell, 0))
    if (found.isCut === true) {
      const entries = statementEntries(cells)
      bytes += await streams.copy({ from: from.seat, to: to.seat }, { ...call, entries })
    } else {
      await to.peer.restore({ ...call, cells })
      bytes += totalLength(cells)
    }
    left = uncovered(left.slice(found.looked), cells)
  }
  return bytes
}
