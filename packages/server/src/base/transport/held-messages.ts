/** Roughly the size of a message's header, and of the function that sends it. */
const OVERHEAD_BYTES = 128

/** The messages that wait, in order, while a link that was closed for being idle reopens. */
export class HeldMessages {
  private sends: (() => void)[] = []
  private bytes = 0

  /** @param outputBytesMax The link's output limit. Half may be held, to fit once it opens. */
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
