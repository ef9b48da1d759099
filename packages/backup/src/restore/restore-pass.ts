import { FILES_PREFIX } from '@cassiopeia/files'
import type { Scratch } from '../cells/scratch'
import { readContents } from '../contents/read-contents'
import { InFlightCalls } from '../copy/in-flight-calls'
import type { SavedPoint } from '../repository/saved-point'
import type { TableRestorer } from '../tables/table-restorer'
import { type Changes, gapCount, type Mode, noChanges, type TableChanges } from './changes'
import { ContentsWriter } from './contents-writer'
import type { Position, Progress } from './restore-record'
import type { RestoredKeyspaces } from './restored-keyspaces'
import type { SavedNames } from './saved-names'
import { onlyRestored, type Target } from './target'

/** The most concurrent file deletions. Each needs transactions and deletes chunks in parallel. */
const FILE_REMOVALS_MAX = 16

export interface PassParts {
  readonly target: Target
  readonly point: SavedPoint
  readonly scratch: Scratch
  readonly prefix: Buffer
  readonly keyspaces: RestoredKeyspaces
  readonly withKeys: boolean
  readonly withFiles: boolean
  /** Undefined unless CQL tables or user types are restored. */
  readonly tables: TableRestorer | undefined
  readonly tableChanges: TableChanges | undefined
  /** Keys that have expired by this time are left out. */
  readonly nowMs: number
  /** Where the pass begins. */
  readonly start: Position
  /** The names of the backup's keys and files. If set, the pass deletes any others. */
  readonly names: SavedNames | undefined
}

/** One pass over a backup: writes what differs, deletes extra keys. A dry pass only counts. */
export class RestorePass {
  readonly changes: Changes = noChanges()
  private readonly writer: ContentsWriter

  constructor(
    private readonly parts: PassParts,
    private readonly mode: Mode,
  ) {
    const { target, point, keyspaces, start, tables, tableChanges } = parts
    if (tableChanges !== undefined) this.changes.tables = { ...tableChanges }
    if (tables !== undefined) tables.done = 0
    const { leftOut } = this.changes
    leftOut.earlier = start.gaps ?? 0
    for (const { name, isLacking } of keyspaces.all.values())
      if (isLacking) leftOut.keyspaces.push(name)
    const writerParts = { target, point, keyspaces, restoreId: start.restoreId }
    this.writer = new ContentsWriter(writerParts, mode, this.changes, start)
  }

  get progress(): Progress {
    const { start, tables, withKeys } = this.parts
    const { checkpoint, done } = this.writer
    const position = { ...start, ...checkpoint, gaps: gapCount(this.changes) }
    if (tables === undefined) return { position, done }
    return {
      position: { ...position, tables: tables.mark ?? start.tables },
      // The point is read once for keys, and once for tables.
      done: withKeys ? (done + tables.done) / 2 : tables.done,
    }
  }

  /** Deletes and replaces only after the whole point was read, and so has proved to be intact. */
  async run(): Promise<void> {
    const { withKeys, tables, names, start } = this.parts
    const { changes, mode } = this
    if (withKeys) await this.writeKeys()
    await tables?.fill(mode, changes, start.tables)
    if (names !== undefined) await this.deleteOthers(names)
    const unconfirmedBy = mode.isDry ? undefined : await tables?.replace()
    if (unconfirmedBy?.length) changes.tables!.unconfirmedBy = unconfirmedBy
  }

  private async writeKeys(): Promise<void> {
    const { target, point, scratch, prefix, nowMs, start, names, keyspaces, withFiles } = this.parts
    const { writer, changes, mode } = this
    const [first, ...others] = keyspaces.all.keys()
    const keyspaceId = others.length === 0 ? first : undefined
    const options = { nowMs, prefix, keyspaceId, withoutFiles: !withFiles }
    // The dry pass collects `names` for the real pass. A resumed pass needs the earlier names too.
    const collecting = mode.isDry ? names : undefined
    const { after } = start
    if (collecting !== undefined && after !== undefined) {
      for await (const part of readContents(point, scratch, options)) {
        target.checkRunning()
        await collecting.add(part)
      }
    }
    const { leftOut } = changes
    for await (const part of readContents(point, scratch, { ...options, after, leftOut })) {
      if (after === undefined) await collecting?.add(part)
      await writer.take(part)
    }
    await writer.finish()
  }

  /** Deletes the keys and files that the backup lacks. */
  private async deleteOthers(names: SavedNames): Promise<void> {
    const { target, prefix, keyspaces, withFiles } = this.parts
    const { isDry } = this.mode
    for (const { client, guard, found, isLacking } of keyspaces.all.values()) {
      if (found === undefined || isLacking) continue
      const others = names.others(target.keys(prefix, client), found.id)
      await this.deleteAll('keys', onlyRestored(others), async (key) =>
        isDry ? !(await guard.isLeased(key)) : guard.del(key),
      )
    }
    if (!withFiles) return
    const remove = async (key: Buffer) => {
      if (!isDry) await this.writer.files.remove(key.subarray(FILES_PREFIX.length))
      return true
    }
    await this.deleteAll('files', names.others(target.keys(FILES_PREFIX)), remove)
  }

  /** @param remove Returns false if the key stays. */
  private async deleteAll(
    what: 'keys' | 'files',
    keys: AsyncIterable<Buffer>,
    remove: (key: Buffer) => Promise<boolean>,
  ): Promise<void> {
    const callsMax = what === 'files' ? FILE_REMOVALS_MAX : undefined
    const inFlight = new InFlightCalls(this.parts.target.retryPolicy, callsMax)
    const counts = this.changes[what]
    let number = 0
    for await (const key of keys) {
      number += 1
      await inFlight.untilMayStart('')
      inFlight.start(String(number), number, key.length, async () => {
        if (await remove(key)) counts.deleted += 1
      })
    }
    await inFlight.settled()
  }
}
