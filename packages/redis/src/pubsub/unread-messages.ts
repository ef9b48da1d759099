import { invariant } from '@cassiopeia/protocol'

/** A message of at least this size is one buffer for all subscribers. Others are copied. */
const SHARED_BYTES_MIN = 4 * 1024

/** An encoded message on its way to subscribers. */
export interface Message {
  readonly bytes: Buffer
  /**
   * How many subscribers have yet to read the message; undefined if each gets a copy. It is a
   * separate object, so that holding the count does not keep the message's bytes alive.
   */
  readonly use: { readers: number } | undefined
}

export function messageOf(bytes: Buffer): Message {
  return { bytes, use: bytes.length >= SHARED_BYTES_MIN ? { readers: 0 } : undefined }
}

/** The connection of a subscriber. */
export interface MessageReader {
  /** All bytes that the client has not read yet, including answers to commands. */
  readonly outputBytes: number
  writeToSocket(): void
  /** Called to close the connection, because the client is too far behind. */
  onStalled(): void
}

/** The messages that one subscriber may not have read yet. */
interface Backlog {
  copiedBytes: number
  sharedBytes: number
  /** The oldest first. */
  readonly shared: { readonly size: number; readonly use: { readers: number } }[]
}

/**
 * Limits the messages that the subscribers of a node have not read. A publisher cannot wait for
 * slow subscribers, so those that are furthest behind are disconnected, as in Redis. A message that
 * many subscribers share counts once.
 *
 * No event reports that a message was read. The counts are therefore upper bounds, which `settle`
 * lowers to what the connection still holds.
 */
export class UnreadMessages {
  bytes = 0
  private readonly backlogs = new Map<MessageReader, Backlog>()

  constructor(private readonly bytesMax: number) {}

  /** Counts a message that was written to a connection. */
  add(reader: MessageReader, { bytes, use }: Message): void {
    let backlog = this.backlogs.get(reader)
    if (backlog === undefined) {
      backlog = { copiedBytes: 0, sharedBytes: 0, shared: [] }
      this.backlogs.set(reader, backlog)
    }
    const size = bytes.length
    if (use === undefined) backlog.copiedBytes += size
    else {
      backlog.shared.push({ size, use })
      backlog.sharedBytes += size
      use.readers += 1
    }
    if (use === undefined || use.readers === 1) this.bytes += size
    if (this.bytes > this.bytesMax) this.dropSlowest()
  }

  /**
   * Stops counting the messages that have left a connection's output.
   * @returns an upper bound on the bytes of shared messages in its remaining output.
   */
  settle(reader: MessageReader, outputBytes = reader.outputBytes): number {
    const backlog = this.backlogs.get(reader)
    if (backlog === undefined) return 0
    const { shared } = backlog
    const readBytes = Math.max(0, backlog.copiedBytes - outputBytes)
    backlog.copiedBytes -= readBytes
    this.bytes -= readBytes
    let count = 0
    // Output is sent in order. So if later messages fill the unread output, this one was read.
    for (const { size, use } of shared) {
      if (backlog.sharedBytes - size < outputBytes) break
      backlog.sharedBytes -= size
      use.readers -= 1
      if (use.readers === 0) this.bytes -= size
      count += 1
    }
    if (count > 0) shared.splice(0, count)
    invariant(this.bytes >= 0, 'a message is read once by each subscriber')
    return backlog.sharedBytes
  }

  /** Call it when a connection has closed. */
  forget(reader: MessageReader): void {
    this.settle(reader, 0)
    this.backlogs.delete(reader)
  }

  private dropSlowest(): void {
    const readers = [...this.backlogs.keys()]
    for (const reader of readers) {
      // Flush first: messages of this turn have not been offered to the subscriber yet.
      reader.writeToSocket()
      this.settle(reader)
    }
    readers.sort((a, b) => b.outputBytes - a.outputBytes)
    for (const reader of readers) {
      // Stop well below the limit, so that the next message does not exceed it again.
      if (this.bytes <= (this.bytesMax * 3) / 4) return
      this.forget(reader)
      reader.onStalled()
    }
  }
}
