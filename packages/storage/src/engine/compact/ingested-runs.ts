import type { ManifestState, ManifestTable } from '../../manifest/format'
import { comparePositions } from '../../table/position'
import type { TableInfo } from '../../table/table-info'
import type { TableSet } from '../versions/table-set'

/**
 * Places ingested tables in sorted runs. A table joins the oldest *open* run that it does not
 * overlap, so a node that is filled in the order of partitions gets one run, and merges nothing.
 *
 * A run is open from the ingestion that begins it until a merge uses it. The merge's outputs could
 * overlap a table that the merge has not seen. For the same reason, no merge may be picked while
 * `adding` is set.
 */
export class IngestedRuns {
  /** Resolves when the current call of `add` has ended. */
  adding: Promise<void> | undefined
  private open: number[] = []

  constructor(private readonly tables: Pick<TableSet, 'edit' | 'takeRun'>) {}

  /** Adds the tables to the manifest. Await each call before the next. Throws like `edit`. */
  add(infos: readonly TableInfo[], onSwap: () => void): Promise<void> {
    const added = this.tables.edit((state) => this.place(state, infos), onSwap)
    const end = (): void => {
      this.adding = undefined
    }
    this.adding = added.then(end, end)
    return added
  }

  close(runs: ReadonlySet<number>): void {
    this.open = this.open.filter((run) => !runs.has(run))
  }

  private place(state: ManifestState, infos: readonly TableInfo[]): ManifestState {
    const tables: ManifestTable[] = [...state.tables]
    this.open = this.open.filter((run) => tables.some((table) => table.run === run))
    for (const info of infos) {
      const taken = new Set(tables.filter((each) => overlap(each.info, info)).map(({ run }) => run))
      if (this.open.every((run) => taken.has(run))) this.open.push(this.tables.takeRun())
      const run = this.open.find((each) => !taken.has(each))!
      tables.push({ info, run, after: undefined, applied: false })
    }
    return { ...state, tables }
  }
}

function overlap(a: TableInfo, b: TableInfo): boolean {
  return comparePositions(a.first, b.last) <= 0 && comparePositions(b.first, a.last) <= 0
}
