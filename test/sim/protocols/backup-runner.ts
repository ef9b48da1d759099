import { type Cut, MemoryCells, readContents, Scratch, takeCut } from '@cassiopeia/backup'
import type { CassioClient } from '@cassiopeia/client'
import {
  cellKey,
  EXPIRY_MS_MAX,
  KEY_KINDS,
  keyspaceIdOfKey,
  kindOfCell,
  unpackCells,
} from '@cassiopeia/protocol'
import type { CutTime } from './point-ledger'
import type { Scene } from './scene'

/** The share of cuts that the runner does not save, as when its bucket is down. */
const FAILED_SHARE = 0.1
/** The share of cuts that begin a new chain. */
const FULL_SHARE = 0.1
/** The share of cuts that are read slowly, so that merges and faults happen under their pins. */
const SLOW_SHARE = 0.3
const SLOW_MS_MAX = 1_500

/** The data that a restore of a point would write. Values that expire count as removed. */
export interface RestoredPoint extends CutTime {
  readonly name: string
  readonly heldMs: number
  /** The bytes of each value, and of all pages of a large collection, as latin1. */
  readonly values: ReadonlyMap<string, string>
}

/** Takes the cuts for one repository, and keeps its latest chain in memory. */
export class BackupRunner {
  private chain: Buffer[] = []
  private since: Buffer | undefined
  private count = 0

  constructor(
    private readonly scene: Scene,
    private readonly index: number,
    private readonly client: CassioClient,
  ) {}

  cut(since?: Buffer): Promise<Cut> {
    const keepsTombstonesFor = `repository-${this.index}`
    return takeCut(this.client, this.scene.portsOf(this.index), { since, keepsTombstonesFor })
  }

  /** @returns undefined if the runner has dropped the point. @throws CassioError */
  async run(): Promise<RestoredPoint | undefined> {
    const { scene } = this
    const { random } = scene
    const beganMs = scene.nowMs
    const cut = await this.cut(random.chance(FULL_SHARE) ? undefined : this.since)
    const endedMs = scene.nowMs
    const cells: Buffer[] = []
    try {
      for (const pages of [cut.records(), cut.cells()]) {
        for await (const page of pages) cells.push(...unpackCells(page.cells))
        if (random.chance(SLOW_SHARE / 2)) await scene.sleep(random.between(0, SLOW_MS_MAX))
      }
    } finally {
      await cut.close()
    }
    if (!scene.isOver && random.chance(FAILED_SHARE)) return undefined
    const continued = [
      0,
      ...(cut.keyspaces ?? []).flatMap(({ id, isWhole }) => (isWhole ? [] : id)),
    ]
    const counts = (cell: Buffer) =>
      continued.includes(keyspaceIdOfKey(cellKey(cell, 0))) ||
      kindOfCell(cell, 0) === KEY_KINDS.record
    this.chain = cut.isIncrement ? [...this.chain.filter(counts), ...cells] : cells
    this.since = cut.next
    this.count += 1
    const name = `${cut.isIncrement ? 'increment' : 'full point'} ${this.index}.${this.count}`
    const values = await this.restore(cut.partitionBits)
    return { name, beganMs, endedMs, heldMs: cut.heldMs, values }
  }

  private async restore(partitionBits: number): Promise<Map<string, string>> {
    const source = MemoryCells.of(this.chain, partitionBits)
    const scratch = new Scratch(this.scene.portsOf(this.index), '/')
    const values = new Map<string, string>()
    for await (const part of readContents(source, scratch, { nowMs: EXPIRY_MS_MAX })) {
      if (part.type === 'keys') {
        for (const { key, value } of part.keys) values.set(`${key}`, value.bytes.toString('latin1'))
      } else if (part.type === 'collection') {
        let text = ''
        for await (const page of part.pages()) text += page.bytes.toString('latin1')
        values.set(`${part.key}`, text)
      }
    }
    await scratch.close()
    return values
  }
}
