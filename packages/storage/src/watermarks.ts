import type { Disk, DiskFile } from '@cassiopeia/env'
import { ForwardingDisk } from './forwarding-disk'

/** How far a file was durably written: numbers that rise, with the most significant one first. */
export type Watermark = readonly number[]

/**
 * Checksums cannot show that a file is missing, cut short, or an earlier version of itself. So
 * writers note a watermark after each sync, and a node or a `WatermarkFile` stores them. A
 * watermark is only a lower bound. So an outdated one is still true, and no crash can look like
 * damage.
 */
export class Watermarks {
  /** Rises with each change. */
  changes = 0
  /** By path. A record has no copy while it is written, or after its write has failed. */
  readonly records: Map<string, RecordCopy> = new Map()

  /** @param byName The watermarks by their paths within `directory`. */
  constructor(
    private readonly directory: string,
    readonly byName: Map<string, Watermark> = new Map(),
    private readonly onChange?: () => void,
  ) {}

  of(path: string): Watermark | undefined {
    return path.startsWith(`${this.directory}/`) ? this.byName.get(this.nameOf(path)) : undefined
  }

  note(path: string, watermark: Watermark): void {
    this.byName.set(this.nameOf(path), watermark)
    this.changes += 1
    this.onChange?.()
  }

  /** Whether a file that reaches only as far as `found` has lost something. */
  isShort(path: string, found: Watermark): boolean {
    const known = this.of(path) ?? []
    const first = known.findIndex((number, i) => number !== found[i])
    return first >= 0 && (found[first] ?? -1) < known[first]!
  }

  private nameOf(path: string): string {
    return path.slice(this.directory.length + 1)
  }
}

/** What a watermarked record file holds. */
export interface RecordCopy {
  readonly payload: Buffer
  readonly version: number
  /** Set while `restoreRecords` writes the file. Other writes wait for it. Never rejects. */
  restoring?: Promise<unknown> | undefined
}

/** Carries the watermarks to all code that writes into a data directory. */
export class WatermarkedDisk extends ForwardingDisk {
  constructor(
    disk: Disk,
    readonly watermarks: Watermarks,
  ) {
    super(disk)
  }

  open(path: string, mode: 'read' | 'append' | 'create'): Promise<DiskFile> {
    return this.disk.open(path, mode)
  }

  openSync(path: string): DiskFile {
    return this.disk.openSync(path)
  }
}

export function watermarksOf(disk: Disk): Watermarks | undefined {
  return disk instanceof WatermarkedDisk ? disk.watermarks : undefined
}
