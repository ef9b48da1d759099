import { CassioError } from '@cassiopeia/protocol'
import { tailKey, uploadKey } from './file-keys'
import type { FileStore } from './file-store'

/** No writer has this tail key. It is deleted to get a stamp, which works even on a full disk. */
const UNUSED_TURN = 0xffff_ffff

/**
 * Deletes the chunks, tails and hash lists of an upload. Its id may be used again while a caller
 * stalls. So the caller first takes a stamp, then checks a record, and deletes with that stamp.
 * Whatever is written after the check has a higher stamp, so a late delete loses.
 *
 * Rejected: the same for writes. Values with a given stamp stay out of value files, so every
 * compaction and repair would read all chunks.
 */
export class Fence {
  /** Resolves to undefined if the deletes are not due. */
  private stamp: Promise<string | undefined> | undefined

  /** @param isDue Whether the stored record still asks for the deletes. */
  constructor(
    private readonly store: FileStore,
    readonly id: Buffer,
    private readonly isDue: (found: Buffer | undefined) => boolean,
    private readonly recordKey: Buffer = uploadKey(id),
  ) {}

  /** Does not retry. A repeat takes a new stamp, as replicas refuse one that is too old. */
  async remove(key: Buffer): Promise<void> {
    this.stamp ??= this.takeStamp()
    const taken = this.stamp
    try {
      const stamp = await taken
      if (stamp === undefined || !(await this.store.remove(key, stamp)).superseded) return
      // Either this caller is late, or the writer's clock was ahead. The next check will tell.
      throw new CassioError('CASSIO_STAMP_OLD', 'a part of the file is newer than its deletion')
    } catch (error) {
      if (this.stamp === taken) this.stamp = undefined
      throw error
    }
  }

  private async takeStamp(): Promise<string | undefined> {
    const { stamp } = await this.store.remove(tailKey(this.id, UNUSED_TURN))
    // This is a transaction, because a majority read can fail while one replica's disk is full.
    return this.store.change([this.recordKey], ([found]) => ({
      changes: [],
      result: this.isDue(found) ? stamp : undefined,
    }))
  }
}
