import type { Operation } from '../operation'

/** The size of both tables; a power of two, above the usual calls in flight. */
const SLOTS = 1_024

/** Each slot has the newest call of a doubly linked list. */
type Table = (Operation | undefined)[]

/**
 * Remembers the calls that need no queue: a write that is alone on its key, and reads that meet no
 * write. Almost all calls are of this kind, so they cost a slot of a table and no allocation. Pure.
 */
export class LoneCalls {
  private readonly writes: Table = new Array(SLOTS).fill(undefined)
  private readonly reads: Table = new Array(SLOTS).fill(undefined)

  get writtenKeyIds(): number[] {
    return this.writes.flatMap((newest) => listOf(newest).map(({ keyId }) => keyId))
  }

  /** @returns false, and does nothing, if the key has a write. */
  addRead(read: Operation): boolean {
    if (has(this.writes, read.keyId)) return false
    link(this.reads, read)
    return true
  }

  /** @returns false, and does nothing, if the key has any other call. */
  addWrite(write: Operation): boolean {
    if (has(this.writes, write.keyId) || has(this.reads, write.keyId)) return false
    link(this.writes, write)
    return true
  }

  /** Does nothing if the call is not here. */
  delete(call: Operation): void {
    const { newerInSlot, olderInSlot, keyId, mode } = call
    const table = mode === 'read' ? this.reads : this.writes
    if (newerInSlot !== undefined) newerInSlot.olderInSlot = olderInSlot
    else if (table[keyId & (SLOTS - 1)] === call) table[keyId & (SLOTS - 1)] = olderInSlot
    if (olderInSlot !== undefined) olderInSlot.newerInSlot = newerInSlot
    call.newerInSlot = undefined
    call.olderInSlot = undefined
  }

  /** Removes and returns the calls of a key, oldest first. */
  take(keyId: number): Operation[] {
    const table = has(this.writes, keyId) ? this.writes : this.reads
    const calls = listOf(table[keyId & (SLOTS - 1)]).filter((call) => call.keyId === keyId)
    for (const call of calls) this.delete(call)
    return calls.reverse()
  }
}

function has(table: Table, keyId: number): boolean {
  let call = table[keyId & (SLOTS - 1)]
  while (call !== undefined && call.keyId !== keyId) call = call.olderInSlot
  return call !== undefined
}

function link(table: Table, call: Operation): void {
  const slot = call.keyId & (SLOTS - 1)
  const older = table[slot]
  if (older !== undefined) {
    older.newerInSlot = call
    call.olderInSlot = older
  }
  table[slot] = call
}

function listOf(newest: Operation | undefined): Operation[] {
  const calls: Operation[] = []
  for (let call = newest; call !== undefined; call = call.olderInSlot) calls.push(call)
  return calls
}
