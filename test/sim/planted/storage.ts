import type { Disk } from '../../../packages/env/src'
import { SimDisk } from '../../../packages/env/src/sim/sim-disk'
import { ScannedTombstones } from '../../../packages/kv/src/replication/replica/scanned-tombstones'
import { cellWithoutValue, crc32, isTombstone } from '../../../packages/protocol/src'
import { BATCH_HEADER_BYTES, LOG_FRAMING } from '../../../packages/storage/src/commit-log/format'
import { SegmentReader } from '../../../packages/storage/src/commit-log/reader'
import { LogReplay } from '../../../packages/storage/src/commit-log/replay'
import { Segment } from '../../../packages/storage/src/commit-log/segment'
import { LogWriter } from '../../../packages/storage/src/commit-log/writer'
import { OverlapChecker } from '../../../packages/storage/src/delete-log/overlap-checker'
import { PurgeRule } from '../../../packages/storage/src/delete-log/purge-rule'
import { TableProbe } from '../../../packages/storage/src/delete-log/table-probe'
import { DiskSpaceMonitor } from '../../../packages/storage/src/engine/budgets/disk-space'
import { Merger } from '../../../packages/storage/src/engine/compact/merger'
import { PurgeGate } from '../../../packages/storage/src/engine/compact/purge-gate'
import { Lookup } from '../../../packages/storage/src/engine/read/lookup'
import { ValueFile } from '../../../packages/storage/src/engine/versions/value-files'
import { MergedValues } from '../../../packages/storage/src/jobs/merged-values'
import { Manifest } from '../../../packages/storage/src/manifest/manifest'
import {
  Memtable,
  NO_SLOT,
  PAGE_BITS,
  SLOT_CHUNK,
  SLOT_OFFSET,
  SLOT_WORDS,
} from '../../../packages/storage/src/memtable/memtable'
import { MergeIterator } from '../../../packages/storage/src/merge/merge-iterator'
import { KeyFilter } from '../../../packages/storage/src/table/filters/bloom-filter'
import { OutlineBuilder } from '../../../packages/storage/src/table/filters/outline'
import { OpenedBlock } from '../../../packages/storage/src/table/table-file'
import type { CellLocation } from '../../../packages/storage/src/values/reference'
import { all, LOST, type PlantedBug, replace, replaceStatic } from './planted-bug'

const FILTER_HEADER_BYTES = 8
const PAGE_MASK = (1 << PAGE_BITS) - 1

function storageTests(...names: string[]): string[] {
  return names.map((name) => `packages/storage/test/${name}`)
}

/** Bugs in what a node keeps. */
export const STORAGE_BUGS: readonly PlantedBug[] = [
  {
    // Runs use no fences of deleted keys.
    rig: 'tests',
    name: 'an expired value loses its fence',
    suites: ['packages/kv/test/replication/repair/kept-fences'],
    tests: 'a former holder is refused',
    plant: () =>
      replace(
        MergedValues,
        'tombstoneOf',
        (of) =>
          function (this: MergedValues, cell: Buffer, at: number) {
            return cellWithoutValue(of.call(this, cell, at), 0)
          },
      ),
  },
  {
    name: 'the event loop answers a lone write without its sync',
    rig: 'engine',
    suites: storageTests('commit-log/inline-syncs'),
    plant: () => replace(Segment, 'syncNow', () => () => {}),
  },
  {
    // Few seeds restart a node during the seconds in which its own disk is full.
    rig: 'tests',
    name: 'a node does not start on a full disk, as its log cannot be written anew',
    suites: storageTests('recovery'),
    tests: 'disk full: opens with all there is',
    plant: () =>
      replace(
        LogReplay,
        'replace',
        () =>
          async function (this: LogReplay, ...args: unknown[]) {
            const { rewrite } = this as unknown as {
              rewrite(...args: unknown[]): Promise<void>
            }
            await rewrite.apply(this, args)
            return (args[1] as number) + BATCH_HEADER_BYTES
          },
      ),
  },
  {
    rig: 'tests',
    name: 'removals are refused on a full disk',
    suites: storageTests('disk-full'),
    plant: () =>
      replace(
        DiskSpaceMonitor,
        'takes',
        () =>
          function (this: DiskSpaceMonitor) {
            return !this.full
          },
      ),
  },
  {
    rig: 'engine',
    name: 'writes do not wait for merges on a tight disk',
    suites: storageTests('engine/compact/tight-disk'),
    plant: () => replace(DiskSpaceMonitor, 'shortfallAfter', () => () => 0),
  },
  {
    rig: 'tests',
    name: 'scans omit tombstones that repair has not proven',
    suites: ['packages/kv/test/replication/replica/scanned-tombstones'],
    tests: 'missed the deletes',
    plant: () =>
      replace(ScannedTombstones, 'forPage', () => () => ({
        omits: isTombstone,
        finish: () => ({}),
      })),
  },
  {
    name: 'writes are acknowledged before the log is synced',
    needs: ['powerCut'],
    seedsMax: 30,
    rules: [...LOST, 'stamps-rise', 'restart'],
    plant: () =>
      replace(
        Segment,
        'sync',
        () =>
          function (this: Segment) {
            this.durableBytes = this.bytes
            return Promise.resolve()
          },
      ),
  },
  {
    name: 'the last to arrive wins in memory, whatever its stamp',
    needs: ['skew'],
    seedsMax: 60,
    rules: [...LOST, 'stamps-rise', 'convergence'],
    plant: () => replace(Memtable, 'apply', arrivalWins),
  },
  {
    // Clusters hide it: reads ask no filter in a table that has a locator.
    rig: 'engine',
    name: 'a filter that was read from its file forgets keys',
    suites: storageTests('table/table'),
    plant: () =>
      replaceStatic(
        KeyFilter,
        'decode',
        (decode) =>
          function (this: typeof KeyFilter, payload: Buffer) {
            payload.fill(0, FILTER_HEADER_BYTES + (payload.length - FILTER_HEADER_BYTES) / 2)
            return decode.call(this, payload)
          },
      ),
  },
  {
    rig: 'engine',
    name: 'an outline holds the beginnings of keys without their partition',
    suites: storageTests('engine/scan/scan-index', 'engine/table-format'),
    plant: () =>
      replace(
        OutlineBuilder,
        'add',
        (add) =>
          function (this: OutlineBuilder, _partition: number, ...rest: unknown[]) {
            add.call(this, 0, ...rest)
          },
      ),
  },
  {
    name: 'of two versions in tables the one found first is the answer',
    needs: [],
    seedsMax: 60,
    rules: [...LOST, 'stamps-rise', 'convergence'],
    plant: () => replace(Lookup, 'mayImprove', () => () => false),
  },
  {
    rig: 'engine',
    name: 'a merge keeps the oldest version',
    suites: storageTests('lockstep'),
    tests: 'simulated disk',
    plant: () =>
      replace(
        MergeIterator,
        'choose',
        (choose) =>
          function (this: MergeIterator) {
            choose.call(this)
            const own = this as unknown as {
              group: number
              order: Int32Array
              inputs: unknown[]
              winnerInput: number
              current: unknown
            }
            if (own.group < 2) return
            own.winnerInput = own.order[own.group - 1]!
            own.current = own.inputs[own.winnerInput]
          },
      ),
  },
  {
    rig: 'engine',
    name: 'compaction purges tombstones while a table still holds what they cover',
    suites: storageTests('lockstep', 'delete-log/purge-job'),
    tests: 'simulated disk|purge',
    seedsFactor: 4,
    plant: () => replace(OverlapChecker, 'mayCover', () => () => false),
  },
  {
    rig: 'engine',
    name: 'compaction purges tombstones because a probe misses the older cell',
    suites: storageTests('delete-log/purge-job'),
    plant: () => replace(TableProbe, 'isCoveredBy', () => () => Promise.resolve(false)),
  },
  {
    rig: 'engine',
    name: 'a merge purges expired values without a proof',
    suites: storageTests('delete-log/purger'),
    plant: () => forExpired({ proofs: 'all' }),
  },
  {
    rig: 'engine',
    name: 'a merge purges expired values while another table holds an older version',
    suites: storageTests('delete-log/purger'),
    plant: () =>
      replace(
        OverlapChecker,
        'mayCover',
        (mayCover) =>
          function (this: OverlapChecker, cell: Buffer, at: number, partition: number) {
            return mayCover.call(this, cell, at, partition) && isTombstone(cell, at)
          },
      ),
  },
  {
    rig: 'engine',
    name: 'a merge purges expired values while memory holds an older version',
    suites: storageTests('delete-log/purger'),
    seedsFactor: 4,
    plant: () =>
      all(
        forExpired({ memtableMinStamp: undefined }),
        replace(
          PurgeGate,
          'admits',
          (admits) =>
            function (this: PurgeGate, purged: object) {
              return admits.call(this, { ...purged, purgedMaxStamp: undefined })
            },
        ),
      ),
  },
  {
    rig: 'engine',
    name: 'a merge purges expired values without noting them for atomic operations',
    suites: storageTests('delete-log/purger'),
    plant: () => replace(Merger, 'admit', () => () => Promise.resolve()),
  },
  {
    rig: 'engine',
    name: 'a batch of the log counts whatever its checksum says',
    suites: storageTests('lockstep', 'crash', 'recovery', 'bit-flip'),
    tests: 'crash|torn|log',
    plant: () => replaceStatic(LOG_FRAMING, 'verify', () => () => undefined),
  },
  {
    rig: 'engine',
    name: 'a block of a table counts whatever its checksum says',
    suites: storageTests('bit-flip', 'damage'),
    plant: () =>
      replace(
        OpenedBlock,
        'open',
        (open) =>
          function (
            this: OpenedBlock,
            bytes: Buffer,
            from: number,
            to: number,
            seed: number,
            ...rest
          ) {
            bytes.writeUInt32BE(crc32(bytes.subarray(from + 4, to), seed), from)
            return open.call(this, bytes, from, to, seed, ...rest)
          },
      ),
  },
  {
    rig: 'engine',
    name: 'a value in a file of its own counts whatever its checksum says',
    suites: storageTests('engine/versions/value-files'),
    plant: () =>
      replace(
        ValueFile,
        'take',
        (take) =>
          function (this: ValueFile, location: CellLocation, cell: Buffer, filled: number) {
            take.call(this, { ...location, crc: crc32(cell) }, cell, filled)
          },
      ),
  },
  {
    name: 'segments of the log are removed although tables refer to values in them',
    needs: [],
    seedsMax: 20,
    rules: [...LOST, 'unexpected-error', 'convergence', 'restart'],
    plant: () =>
      replace(
        LogWriter,
        'dropBelow',
        (dropBelow) =>
          function (this: LogWriter, first: number) {
            return dropBelow.call(this, first, () => false)
          },
      ),
  },
  {
    rig: 'engine',
    name: 'damage in the midst of the log is cut off like a torn tail',
    suites: storageTests('bit-flip', 'damage', 'recovery'),
    tests: 'log',
    plant: () => replace(SegmentReader, 'durableAfter', () => () => Promise.resolve(0)),
  },
  {
    name: 'a sync that failed is tried again',
    needs: ['syncFail', 'powerCut'],
    seedsMax: 200,
    rules: [...LOST, 'stamps-rise', 'restart', 'convergence'],
    plant: () =>
      replace(
        Segment,
        'sync',
        () =>
          function (this: Segment) {
            const { file } = this as unknown as { file: { sync(): Promise<void> } }
            const bytes = this.bytes
            return file
              .sync()
              .catch(() => file.sync())
              .then(() => {
                this.durableBytes = bytes
              })
          },
      ),
  },
  {
    rig: 'engine',
    name: 'directories are not synced after a file has been made or renamed',
    suites: storageTests('lockstep', 'crash'),
    tests: 'crash',
    plant: () => replace(SimDisk, 'syncDirectory', () => () => Promise.resolve()),
  },
  {
    rig: 'engine',
    name: 'the manifest is not synced',
    suites: storageTests('lockstep', 'crash'),
    tests: 'crash',
    plant: () =>
      replace(
        Manifest,
        'write',
        (write) =>
          async function (this: Manifest, state: unknown) {
            const own = this as unknown as { disk: Disk }
            const { disk } = own
            own.disk = withoutSync(disk)
            try {
              await write.call(this, state)
            } finally {
              own.disk = disk
            }
          },
      ),
  },
  {
    rig: 'engine',
    name: 'what was read from a torn log is served before it has been written anew',
    suites: storageTests('crash'),
    tests: 'fsync failed, restarted',
    plant: () => replace(LogReplay, 'rewrite', () => () => Promise.resolve()),
  },
]

/** Makes `PurgeRule` judge expired values, but not tombstones, with other fields. */
function forExpired(fields: object): () => void {
  return replace(
    PurgeRule,
    'allows',
    (allows) =>
      function (this: PurgeRule, cell: Buffer, at: number, partition: number) {
        const rule = isTombstone(cell, at) ? this : { ...this, ...fields }
        return allows.call(rule, cell, at, partition)
      },
  )
}

/** As `Memtable.apply`, without asking which is newer. */
function arrivalWins(apply: (...args: unknown[]) => number) {
  return function (this: Memtable, hash: number, partition: number, chunk: number, offset: number) {
    const slot = apply.call(this, hash, partition, chunk, offset)
    if (slot === NO_SLOT) return NO_SLOT
    const page = this.pages.slots[slot >>> PAGE_BITS]!
    const at = (slot & PAGE_MASK) * SLOT_WORDS
    page[at + SLOT_CHUNK] = chunk
    page[at + SLOT_OFFSET] = offset
    return NO_SLOT
  }
}

function withoutSync(disk: Disk): Disk {
  const open: Disk['open'] = async (path, mode) => {
    const file = await disk.open(path, mode)
    file.sync = () => Promise.resolve()
    return file
  }
  return Object.create(disk, { open: { value: open } })
}
