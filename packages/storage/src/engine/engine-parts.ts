import type { DiskLock, Ports } from '@cassiopeia/env'
import type { LogPorts } from '../commit-log/writer'
import type { ChunkPool } from '../memtable/chunk-pool'
import type { StoreSettings } from '../options'
import type { RecoveryReport } from '../store'
import type { BlockCache } from '../table/block-cache'
import type { WatermarkFile } from '../watermark-file'
import type { DiskSpaceMonitor } from './budgets/disk-space'
import type { MemtableWithLog } from './memtable-with-log'
import type { PartitionRule } from './partition-rule'
import type { TableSet } from './versions/table-set'

export type StorePorts = Pick<Ports, 'logger' | 'workers'> & LogPorts

export interface EngineParts {
  readonly settings: StoreSettings
  readonly ports: StorePorts
  readonly lock: DiskLock
  readonly tables: TableSet
  readonly cache: BlockCache
  readonly space: DiskSpaceMonitor
  /** Oldest first, at least one; the last one receives cells. */
  readonly memtables: MemtableWithLog[]
  /** The memory of memtables. */
  readonly pool: ChunkPool
  readonly recovered: RecoveryReport
  readonly rule: PartitionRule
  /** Absent in a node, which stores the watermarks itself. */
  readonly watermarkFile: WatermarkFile | undefined
}
