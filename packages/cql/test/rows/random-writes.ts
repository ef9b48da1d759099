import type {
  ClusteringRange,
  Entry,
  RowContent,
  RowPage,
  RowWrite,
  WriteTarget,
} from '../../src/rows'
import type { Column, Table } from '../../src/schema'
import { hasElements } from '../../src/types'
import type { ModelPartition } from '../cassandra-model'

/** Returns a whole number below `count`. */
export type Draw = (count: number) => number

export const ALL_ROWS: ClusteringRange = Object.freeze({
  start: [],
  includesStart: true,
  end: [],
  includesEnd: true,
})

export function int(value: number): Buffer {
  const bytes = Buffer.alloc(4)
  bytes.writeInt32BE(value)
  return bytes
}

/** Makes writes that often meet each other, for tables in which all values are of the type int. */
export class RandomWrites {
  constructor(
    private readonly draw: Draw,
    private readonly table: Table,
    private readonly partitions: number,
    /** Expiries lie in the three seconds after this one. */
    private readonly nowSeconds: number,
  ) {}

  partitionKey(): Buffer {
    return int(this.draw(this.partitions))
  }

  next(timestamp: bigint): RowWrite {
    const { table, draw } = this
    const write = (target: WriteTarget, entries: Entry[]) => ({
      table,
      partitionKey: this.partitionKey(),
      target,
      timestamp,
      entries,
    })
    const kind = draw(40)
    const hasClustering = table.clustering.length > 0
    if (kind === 0) return write({ kind: 'partition' }, [{ kind: 'delete' }])
    if (kind < 8 && hasClustering) {
      return write({ kind: 'range', range: this.range() }, [{ kind: 'delete' }])
    }
    if (kind < 12 && table.hasStatics) return write({ kind: 'static' }, this.entries('static'))
    const row = { kind: 'row', clustering: this.values(table.clustering.length) } as const
    if (kind < 15) return write(row, [{ kind: 'delete' }])
    const marker: Entry[] = draw(2) === 0 ? [{ kind: 'marker', expiry: this.expiry() }] : []
    return write(row, [...this.entries('regular'), ...marker])
  }

  /** The range may be empty. */
  range(): ClusteringRange {
    const { draw } = this
    const { length } = this.table.clustering
    const shared = this.values(draw(length + 1))
    const bound = () => [...shared, ...this.values(draw(Math.min(2, length - shared.length) + 1))]
    const [start, end] = [bound(), bound()]
    const includes = (values: Buffer[]) => values.length === shared.length || draw(2) === 0
    return { start, includesStart: includes(start), end, includesEnd: includes(end) }
  }

  private values(count: number): Buffer[] {
    return Array.from({ length: count }, () => int(this.draw(3) - 1))
  }

  private expiry(): number {
    return this.draw(4) === 0 ? this.nowSeconds + 1 + this.draw(3) : 0
  }

  private entries(kind: Column['kind']): Entry[] {
    const { draw } = this
    const columns = this.table.columns.filter((column) => column.kind === kind)
    return Array.from({ length: draw(4) }, (): Entry => {
      const { number: column, type } = columns[draw(columns.length)]!
      const value = draw(4) === 0 ? null : int(draw(3) - 1)
      const expiry = value === null ? 0 : this.expiry()
      if (!hasElements(type)) return { kind: 'value', column, value, expiry }
      if (draw(4) === 0) return { kind: 'clear', column, isReplaced: draw(3) > 0 }
      return { kind: 'element', column, path: int(draw(4) - 2), value, expiry }
    })
  }
}

/** Reads page after page, and joins the parts of each CQL partition. */
export async function readPages(
  read: (after: Buffer | undefined) => Promise<Omit<RowPage, 'snapshot'>>,
): Promise<ModelPartition[]> {
  const partitions: ModelPartition[] = []
  let after: Buffer | undefined
  let open: Buffer | undefined
  do {
    const page = await read(after)
    for (const found of page.partitions) {
      const last = partitions.at(-1)
      if (last?.partitionKey.equals(found.partitionKey) === true) {
        if (open?.equals(found.partitionKey) !== true) throw new Error('a closed partition goes on')
        partitions[partitions.length - 1] = { ...found, rows: [...last.rows, ...found.rows] }
      } else partitions.push(found)
    }
    after = page.next
    open = page.openPartitionKey
  } while (after !== undefined)
  return partitions
}

/** One line for each row, which is quicker to compare and to read than the objects. */
export function linesOf(partitions: readonly ModelPartition[]): string[] {
  return partitions.flatMap(({ partitionKey, statics, rows }) => {
    const key = partitionKey.toString('hex')
    const lines = rows.map(({ clustering, content }) => {
      return `${key} ${clustering.map((value) => value.toString('hex'))}: ${textOf(content)}`
    })
    return statics === undefined ? lines : [`${key} static: ${textOf(statics)}`, ...lines]
  })
}

function textOf(content: RowContent): string {
  const columns = content.map((found) =>
    (found === undefined ? [] : [found].flat()).map((live) => {
      const path = 'path' in live ? `${(live.path as Buffer).toString('hex')}=` : ''
      return `${path}${live.value.toString('hex')}@${live.timestamp}/${live.expiry}`
    }),
  )
  return columns.join(' | ')
}
