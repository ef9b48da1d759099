import { timeUuid, type UniqueSource } from '@cassiopeia/cql'
import type { Random } from '@cassiopeia/env'

/** The last time that was given out is checked once it is this far ahead of the wall clock. */
const AHEAD_MICROS = 1_000_000

/** Gives a node's statements their default timestamps and their UUIDs. */
export class StatementClock implements UniqueSource {
  private lastMicros = 0
  private lastUuidMicros = 0
  /** The last 8 bytes of this node's time UUIDs. They are new at each start. */
  private unique: Buffer

  constructor(
    private readonly time: { readonly wallMs: number },
    private readonly random: Random,
    private readonly stamper: { readonly hybridMs: number },
  ) {
    this.unique = this.newUnique()
  }

  /**
   * Returns a timestamp above all earlier ones, also if the wall clock was set back. So of two
   * writes that a client sends to this node, the later one wins.
   */
  timestamp(): bigint {
    this.lastMicros = this.after(this.lastMicros)
    return BigInt(this.lastMicros)
  }

  timeUuid(): Buffer {
    const micros = this.after(this.lastUuidMicros)
    if (micros <= this.lastUuidMicros) this.unique = this.newUnique()
    this.lastUuidMicros = micros
    return timeUuid(BigInt(micros), this.unique)
  }

  randomUuid(): Buffer {
    const uuid = this.random.bytes(16)
    uuid[6] = 0x40 | (uuid[6]! & 0x0f)
    uuid[8] = 0x80 | (uuid[8]! & 0x3f)
    return uuid
  }

  /**
   * Returns the time that follows `lastMicros`. A write is refused while the wall clock is far
   * ahead of the other nodes', but it has taken a time by then. If later writes continued from that
   * time, they would hide the writes through other nodes until real time has caught up. Each write
   * that was stored has moved the node's stamps, so any time far beyond those is forgotten.
   */
  private after(lastMicros: number): number {
    const micros = Math.floor(this.time.wallMs * 1000)
    if (lastMicros < micros + AHEAD_MICROS) return Math.max(lastMicros + 1, micros)
    const stampedMicros = Math.floor(this.stamper.hybridMs * 1000)
    const isUnused = lastMicros > stampedMicros + AHEAD_MICROS
    return isUnused ? Math.max(stampedMicros + 1000, micros) : lastMicros + 1
  }

  private newUnique(): Buffer {
    const unique = this.random.bytes(8)
    unique[0] = 0x80 | (unique[0]! & 0x3f)
    return unique
  }
}
