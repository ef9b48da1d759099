import type { ClusterMap, MoveReport, ReplicaRow } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../../test/inside'
import { VoterRecovery } from '../../../src/cluster/members/recovery'
import { GoalRows } from '../../../src/cluster/topology/goal-rows'
import { allRows, applyChange } from '../../../src/cluster/topology/map-change'

type Change = (row: ReplicaRow, partition: number) => ReplicaRow | undefined

/** Changes a simulated cluster's map as the leader of its voters would, and takes the reports of its nodes. */
export class ManualRebalancer {
  map: ClusterMap
  /** Reports that counted. */
  readonly reports: MoveReport[] = []
  /** Whether rows go on to their next stage when they are reported. */
  isPaused = false

  constructor(private readonly cluster: SimulatedCluster) {
    // These maps bypass Raft, so the real leader would conclude that the voters have lost them.
    jest.spyOn(VoterRecovery.prototype, 'catchUp').mockReturnValue()
    this.map = this.running()[0]!.map
    this.listen()
  }

  /** To be called after a node was started anew. */
  listen(): void {
    for (const { node } of this.running()) {
      node.mover.onReport = async (report) => this.onReport(report)
    }
  }

  /** A node's number for life, by its index. */
  seatOf(index: number): number {
    const address = this.cluster.contactPoints[index]
    return this.map.seats.indexOf(this.map.members.find((each) => each.address === address)!.id)
  }

  /** Gives rows other replicas; what `change` answers with undefined stays. */
  change(change: Change): number {
    const rows: [number, ReplicaRow][] = []
    for (const [partition, row] of allRows(this.map)) {
      const next = change(row, partition)
      if (next !== undefined) rows.push([partition, next])
    }
    if (rows.length > 0) this.offer(applyChange(this.map, { epoch: this.map.epoch, rows }))
    return rows.length
  }

  /** Whatever one node holds begins to move to another that does not hold it. @returns how many rows do. */
  begin(leaving: number, joining: number, only?: ReadonlySet<number>): number {
    const [leaver, joiner] = [this.seatOf(leaving), this.seatOf(joining)]
    return this.change(({ holders, factor, move }, partition) => {
      if (move !== undefined || only?.has(partition) === false) return undefined
      if (!holders.includes(leaver) || holders.includes(joiner)) return undefined
      return { holders, factor, move: { stage: 'copying', joiner, leaver, factor } }
    })
  }

  /** Whatever one node holds is to have one replica less. */
  shrink(leaving: number, only: ReadonlySet<number>): number {
    const leaver = this.seatOf(leaving)
    return this.change(({ holders, factor, move }, partition) => {
      if (move !== undefined || !only.has(partition) || !holders.includes(leaver)) return undefined
      if (holders.length < 3) return undefined
      const next = { joiner: -1, leaver, factor: factor - 1 }
      return { holders, factor, move: { stage: 'joining', ...next } }
    })
  }

  /** Rows that have one replica less than others get it back, on a node that does not hold them. */
  grow(joining: number, only: ReadonlySet<number>): number {
    const joiner = this.seatOf(joining)
    return this.change(({ holders, factor, move }, partition) => {
      if (move !== undefined || !only.has(partition) || holders.includes(joiner)) return undefined
      if (holders.length > 2) return undefined
      const next = { joiner, leaver: -1, factor: factor + 1 }
      return { holders, factor, move: { stage: 'copying', ...next } }
    })
  }

  /** Rows that are on their way go back to whom they had. */
  cancel(): number {
    return this.change(({ holders, factor, move }) => move && { holders, factor })
  }

  holdersOf(partition: number): readonly number[] {
    const row = this.map.rows.get(partition)
    return row?.holders ?? new GoalRows(this.map, this.map.seats).rowOf(partition).holders
  }

  get moving(): number {
    return [...this.map.rows.values()].filter(({ move }) => move !== undefined).length
  }

  /** Resolves when all rows have arrived, and all nodes know it. To be awaited in `cluster.run`. */
  async finish(limitMs = 120_000): Promise<void> {
    for (let ms = 0; ms < limitMs; ms += 100) {
      const isKnown = this.running().every(({ map }) => map.epoch === this.map.epoch)
      if (this.moving === 0 && isKnown) return
      // Somebody may have been away when it was told.
      if (!isKnown) this.offer(this.map)
      await this.cluster.simulation.sleep(100)
    }
    throw new Error(`${this.moving} rows are still moving`)
  }

  private onReport(report: MoveReport): void {
    if (this.isPaused) return
    const versions = new Map(report.partitions.map((each, i) => [each, report.versions[i]]))
    const changed = this.change((row, partition) => {
      const { move } = row
      if (move === undefined || versions.get(partition) !== this.map.versions[partition]) return
      if (move.stage === 'copying') return { ...row, move: { ...move, stage: 'joining' } }
      const staying = row.holders.filter((seat) => seat !== move.leaver)
      const holders = move.joiner < 0 ? staying : [...staying, move.joiner]
      return { holders, factor: move.factor }
    })
    if (changed > 0) this.reports.push(report)
  }

  private offer(map: ClusterMap): void {
    this.map = map
    for (const { node } of this.running()) node.offerMap(map)
  }

  private running() {
    return this.cluster.contactPoints
      .map((_, index) => index)
      .filter((index) => this.cluster.isRunning(index))
      .map((index) => {
        const node = this.cluster.node(index)
        const { view } = insideOf(node).membership
        return { node, map: view!.map }
      })
  }
}
