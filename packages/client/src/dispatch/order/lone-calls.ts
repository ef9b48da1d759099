import type { Operation } from '../operation'

/** The size of both tables; a power of two, well above the usual calls in flight. */
const SLOTS = 4_096
const NONE: readonly Operation[] = Object.freeze([])

/**
 * Remembers the calls that need no queue: a write that is alone on its key, and reads that meet no
 * write. Almost all calls are of this kind, so they cost a slot of a table and no allocation. Pure.
 */
export class LoneCalls {
  private readonly writes = new Array<Operation | undefined>(SLOTS).fill(undefined)
  /** Each slot has the newest read of a doubly linked list. */
  private readonly reads = new Array<Operation | undefined>(SLOTS).fill(undefined)

  get writtenKeyIds(): number[] {
    return this.writes.flatMap((write) => write?.keyId ?? [])
  }

  /** @returns false, and does nothing, if the key has a write. */
  addRead(read: Operation): boolean {
    const slot = read.keyId & (SLOTS - 1)
    if (this.writes[slot]?.keyId === read.keyId) return false
    const next = this.reads[slot]
    if (next !== undefined) next.previousRead = read
    read.nextRead = next
    this.reads[slot] = read
    return true
  }

  /** @returns false, and does nothing, if any other call uses the slot. */
  addWrite(write: Operation): boolean {
    const slot = write.keyId & (SLOTS - 1)
    if (this.writes[slot] !== undefined || this.reads[slot] !== undefined) return false
    this.writes[slot] = write
    return true
  }

  /** Does nothing if the call is not here. */
  delete(call: Operation): void {
    const slot = call.keyId & (SLOTS - 1)
    const { previousRead, nextRead } = call
    if (this.writes[slot] === call) this.writes[slot] = undefined
    else if (this.reads[slot] === call) this.reads[slot] = nextRead
    else if (previousRead !== undefined) previousRead.nextRead = nextRead
    if (nextRead !== undefined) nextRead.previousRead = previousRead
    call.previousRead = undefined
    call.nextRead = undefined
  }

  /** Removes and returns the calls of a key, oldest first. */
  take(keyId: number): readonly Operation[] {
    const slot = keyId & (SLOTS - 1)
    const write = this.writes[slot]
    if (write === undefined && this.reads[slot] === undefined) return NONE
    const calls = write?.keyId === keyId ? [write] : []
    for (let read = this.reads[slot]; read !== undefined; read = read.nextRead) {
      if (read.keyId === keyId) calls.push(read)
    }
    for (const call of calls) this.delete(call)
    return calls.reverse()
  }
}
