import {
  type Execution,
  type PartitionRead,
  RecordingSource,
  type RowPage,
  type RowsResult,
  readPartitionPage,
  SnapshotChanged,
  type TableReader,
} from '@cassiopeia/cql'
import { ConsistencyLevel, invariant, KeyMap, KeySet } from '@cassiopeia/protocol'
import type { GroupRoundParts } from './group-round'
import type { HeaderPlace } from './header-store'
import type { LeaderAnswer, LeaderRequest } from './leader-request'
import { LongRead } from './long-read'
import { atOneMoment } from './one-moment'

export interface SerialReaderParts extends GroupRoundParts {
  placeOf(read: PartitionRead): HeaderPlace
  askLeader(place: HeaderPlace, request: LeaderRequest, deadlineMs: number): Promise<LeaderAnswer>
}

/**
 * Serves one attempt at a driver's page at SERIAL, which shows one state of each CQL partition.
 *
 * Nearly all such pages need only one page of the store, and the leader reads that within a round.
 * If the statement asks for a second one, it begins again with a `LongRead` of each CQL partition.
 */
export class SerialReader implements TableReader {
  /** The names of the places that a leader has read. */
  private readonly asked = new KeySet()
  private readonly longReads = new KeyMap<LongRead>()

  constructor(
    private readonly parts: SerialReaderParts,
    private readonly execution: Execution,
  ) {}

  /** @throws SnapshotChanged if the statement must begin again. */
  async run(attempt: (reader: TableReader) => Promise<RowsResult>): Promise<RowsResult> {
    try {
      const result = await attempt(this)
      for (const each of this.longReads.values()) await each.finish()
      return result
    } finally {
      for (const each of this.longReads.values()) each.close()
    }
  }

  readPartition(read: PartitionRead): Promise<RowPage> {
    const place = this.parts.placeOf(read)
    const { restarts = 0 } = read
    if (restarts === 0) return this.readAtLeader(place, { ...read, rowsAhead: 0 })
    let long = this.longReads.get(place.name)
    if (long === undefined || read.after === undefined) {
      // The plan may drop a first page that it has read ahead, and ask for it again.
      long?.close()
      long = this.beginLong(place, read)
      this.longReads.set(place.name, long)
    }
    return long.readPage({ ...read, restarts: restarts - 1 })
  }

  readTokens(): never {
    invariant(false, 'a scan is refused at SERIAL')
  }

  private async readAtLeader(place: HeaderPlace, subject: PartitionRead): Promise<RowPage> {
    const { parts, execution } = this
    const { node, rules, rows } = parts
    const { deadlineMs, wallMs, memory } = execution
    if (subject.after !== undefined && this.asked.has(place.name)) throw new SnapshotChanged()
    this.asked.add(place.name)
    node.transport.tracing?.spanOf(execution)?.carry(subject)
    let sentAlong: readonly Buffer[] = []
    let localEnd: Buffer | undefined
    if (rules.sendsAlong(node.view.rowOf(place.partition))) {
      const local = new RecordingSource(
        rows.sourceAt(ConsistencyLevel.LOCAL_QUORUM, deadlineMs, memory),
      )
      const page = await atOneMoment(local, (source) =>
        readPartitionPage(source, subject, { wallMs }),
      )
      localEnd = page.next
      sentAlong = local.cells
    }
    const answer = await parts.askLeader(place, { kind: 'read', subject, sentAlong }, deadlineMs)
    invariant(answer.kind === 'page', 'a read is answered with a page')
    // Beyond the local page, the leader's page may lack this datacenter's plain writes.
    if (isBeyond(answer.page.next, localEnd, subject.isReverse)) throw new SnapshotChanged()
    return answer.page
  }

  private beginLong(place: HeaderPlace, { table, partitionKey }: PartitionRead): LongRead {
    const { parts, execution } = this
    const id = parts.ports.random.bytes(8).toString('hex')
    const subject = {
      table,
      partitionKey,
      ranges: [],
      isReverse: false,
      after: undefined,
      rowsMax: 1,
    }
    return new LongRead(parts, place, table, execution, (step) => {
      const request = { kind: 'read', subject, sentAlong: [], pause: { id, step } } as const
      return parts.askLeader(place, request, execution.deadlineMs)
    })
  }
}

/** Compares the ends of two pages of one read. Undefined stands for the end of the rows. */
function isBeyond(end: Buffer | undefined, other: Buffer | undefined, isReverse: boolean): boolean {
  return other !== undefined && (end === undefined || end.compare(other) === (isReverse ? -1 : 1))
}
