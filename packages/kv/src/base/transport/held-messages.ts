/** The rough memory cost of a held message beyond its body: a header and a closure. */
const OVERHEAD_BYTES = 128

/** Holds messages, in order, while a link reopens. The link was closed because it was idle. */
export class HeldMessages {
  private sends: (() => void)[] = []
  private bytes = 0

  /** @param outputBytesMax The link's output limit. Only half is held, so that it all fits. */
  constructor(private readonly outputBytesMax: number) {}

  /** A single message always fits, as on an open link. */
  fits(bytes: number): boolean {
    return this.bytes === 0 || this.bytes + bytes <= this.outputBytesMax / 2
  }

  /** @returns false if the message does not fit. */
  add(bytes: number, send: () => void): boolean {
    if (!this.fits(bytes)) return false
    this.bytes += bytes + OVERHEAD_BYTES
    this.sends.push(send)
    return true
  }

  /** Removes all messages, and returns them. */
  take(): readonly (() => void)[] {
    const { sends } = this
    this.sends = []
    this.bytes = 0
    return sends
  }
}
