import type { Disk } from '@cassiopeia/env'
import { pack, unpack } from '@cassiopeia/protocol'
import { readRecord, writeRecord } from '@cassiopeia/storage'
import type { Leftover } from './find-leftovers'

/**
 * The leftovers that look like elements and are not renamed yet. Only a search before the migration
 * finds them, and their renaming may wait for a replica. So they are kept in a record file, which
 * exists only where there has been such a key.
 */
export class Lookalikes {
  private constructor(
    private readonly disk: Disk,
    private readonly path: string,
    public all: readonly Leftover[],
  ) {}

  /** @param found The result of `findBeforeMigration`. Its lookalikes are durable on return. */
  static async open(
    disk: Disk,
    directory: string,
    found: readonly Leftover[],
  ): Promise<Lookalikes> {
    const path = `${directory}/lookalikes`
    const fresh = found.filter(({ looksLikeElement }) => looksLikeElement)
    if (fresh.length > 0) await writeRecord(disk, path, pack(fresh))
    const bytes = await readRecord(disk, path)
    return new Lookalikes(disk, path, bytes === undefined ? [] : (unpack(bytes) as Leftover[]))
  }

  /** Forgets those that were renamed. After a crash they are renamed again, which has no effect. */
  async forget(renamed: ReadonlySet<Leftover>): Promise<void> {
    const left = this.all.filter((each) => !renamed.has(each))
    if (left.length < this.all.length) await writeRecord(this.disk, this.path, pack(left))
    this.all = left
  }
}
