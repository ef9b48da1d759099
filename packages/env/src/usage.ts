/** The resources that this process uses. */
export interface Usage {
  /** The size of an address: 32 or 64 bits. */
  readonly archBits: number
  /** Milliseconds of processor time that all threads of this process have used since its start. */
  processorMs(): { readonly user: number; readonly system: number }
  /** The time in milliseconds that the event loop of this thread has been busy. */
  loopActiveMs(): number
  /** How much physical memory the process uses. */
  residentBytes(): number
  /**
   * How many times this process has read from a disk, as far as the system counts this. It never
   * falls.
   */
  diskReads(): number
}
