import type { KeyedRandom } from '@cassiopeia/env'
import type { SqlStatement } from '@cassiopeia/protocol'
import type { ViewEngine } from '@cassiopeia/sql'

/** Failures that faults explain. */
export const EXPECTED =
  /^CASSIO_(TIMEOUT|UNAVAILABLE|CONNECTION|FAILED|OVERLOADED|CLOSED|STALE_MAP)$/

/** A workload and its checks. The worlds supply the views and the faults. */
export interface Scenario<Checks extends Checker> {
  readonly schema: string
  readonly firstRows: SqlStatement[]
  /** Whether the schema also changes in a cluster with faults. */
  readonly changesSchemaInCluster: boolean
  checkerOf(views: readonly ViewEngine[], random: KeyedRandom): Checks
}

export interface Checker {
  readonly faults: string[]
  /** From now on, each view must show the rows of a write together at all times. */
  subscribe(): Promise<void>
  /** Checks a view that has just been filled while writes go on. */
  checkFilled(view: ViewEngine): void
  /** Makes one write. */
  write(writer: number): Promise<void>
  /** Called once, while writes go on. */
  changeSchema(): Promise<void>
  /** Called when the views have been quiet for a while. */
  checkSubscriptions(): void
  /** @param fresh A view that was filled by a scan after the last write. */
  checkEnd(fresh: ViewEngine): void
}
