import {
  type CellSource,
  CheckedSource,
  type Execution,
  mergedSource,
  type PartitionRead,
  type ReadMemory,
  type RowPage,
  readPartitionPage,
  SnapshotChanged,
  type Table,
} from '@cassiopeia/cql'
import { ConsistencyLevel, type StampText } from '@cassiopeia/protocol'
import { tableGoneError } from '../rows/table-gone'
import type { GroupRoundParts } from './group-round'
import type { HeaderPlace } from './header-store'
import { LARGEST_SNAPSHOT } from './one-moment'
import { PAUSE_MS, type PauseStep } from './pauses'

const RENEW_MS = PAUSE_MS / 4

/**
 * A SERIAL read of one CQL partition that takes several pages of the store. It runs at the client's
 * node, where filters and aggregates consume each page, so its size has no bound:
 *
 * 1. A round of the leader completes or rules out any doubtful change, and pauses further changes.
 * 2. This node reads the header, and makes sure that a quorum has the listed cells.
 * 3. It reads the pages at QUORUM, and outside the home also at LOCAL_QUORUM.
 * 4. It checks that the pages show one moment, which plain writes may have prevented, and that the
 *    header is unchanged. Cells are written only after their header is decided, so the pages then
 *    have exactly the changes up to that header. Otherwise the statement begins again.
 */
export class LongRead {
  private readonly version: Promise<StampText>
  /** Undefined once the read has ended. */
  private checked: CheckedSource | undefined
  private renewedMs = 0

  /** @param pause Sends a step of this read's pause to the leader. */
  constructor(
    private readonly parts: GroupRoundParts,
    private readonly place: HeaderPlace,
    private readonly table: Table,
    private readonly execution: Execution,
    private readonly pause: (step: PauseStep['step']) => Promise<unknown>,
  ) {
    this.checked = new CheckedSource(this.sourceWith(undefined))
    this.version = this.begin()
  }

  /** Step 3. @throws SnapshotChanged */
  async readPage(read: PartitionRead): Promise<RowPage> {
    await this.version
    const { checked } = this
    if (checked === undefined) throw new SnapshotChanged()
    const { memory, wallMs } = this.execution
    let charged = 0
    const charge = (bytes: number) => {
      charged += bytes
      memory?.charge(bytes)
    }
    this.renew()
    checked.source = this.sourceWith({ charge, keep() {} })
    const page = await readPartitionPage(checked, read, { wallMs, limits: LARGEST_SNAPSHOT })
    // From here on, the plan counts what it keeps of the page.
    charge(-charged)
    if (page.next === undefined) await this.finish()
    return page
  }

  /** Step 4. @throws SnapshotChanged */
  async finish(): Promise<void> {
    const { checked, execution } = this
    const { serial, rules, schema } = this.parts
    if (checked === undefined) return
    const version = await this.version
    checked.source = {
      read: (ranges) => {
        execution.onProgress?.()
        this.renew()
        return this.sourceWith(undefined).read(ranges)
      },
    }
    await checked.check()
    const { changed } = await serial.read(this.place.key, execution.deadlineMs)
    if (!rules.isUnchanged(version, changed)) throw new SnapshotChanged()
    // The sweep may have begun to remove the rows of a table that was truncated meanwhile.
    if (schema().tableByNumber(this.table.number) === undefined) throw tableGoneError()
    this.close()
  }

  /** Ends the pause. May be called twice. */
  close(): void {
    if (this.checked === undefined) return
    this.checked = undefined
    this.version.finally(() => this.pause('end')).catch(() => {})
  }

  /** Steps 1 and 2. */
  private async begin(): Promise<StampText> {
    const { headers, time } = this.parts
    await this.pause('begin')
    this.renewedMs = time.nowMs
    return (await headers.settle(this.place, this.execution.deadlineMs)).version
  }

  private renew(): void {
    const { nowMs } = this.parts.time
    if (nowMs < this.renewedMs + RENEW_MS) return
    this.renewedMs = nowMs
    this.pause('renew').catch(() => {})
  }

  private sourceWith(memory: ReadMemory | undefined): CellSource {
    const { rows, rules, node } = this.parts
    const { deadlineMs, wallMs } = this.execution
    const home = rows.sourceAt(ConsistencyLevel.QUORUM, deadlineMs, memory)
    if (!rules.sendsAlong(node.view.rowOf(this.place.partition))) return home
    const local = rows.sourceAt(ConsistencyLevel.LOCAL_QUORUM, deadlineMs, memory)
    return mergedSource(home, local, wallMs / 1000)
  }
}
