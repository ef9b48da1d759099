/** A message that has grown by this much is on a slow link, and has not stalled. */
const PROGRESS_BYTES = 64 * 1024

/**
 * The rule by which clients and nodes tell a slow transfer from a stalled one. A transfer that
 * advances is not cut. A few bytes do not count: if a frame's length is damaged, all later pings
 * are taken for its body. Pure.
 */
export class TransferProgress {
  private messages = -1
  private arrivedBytes = 0

  /**
   * Whether a message has been completed, or has grown enough, since this last returned true.
   * @param messages How many complete messages have arrived.
   * @param arrivedBytes Grows while a message arrives.
   */
  hasAdvanced(messages: number, arrivedBytes: number): boolean {
    const hasGrown = arrivedBytes >= this.arrivedBytes + PROGRESS_BYTES
    if (messages === this.messages && !hasGrown) return false
    this.messages = messages
    this.arrivedBytes = arrivedBytes
    return true
  }
}
