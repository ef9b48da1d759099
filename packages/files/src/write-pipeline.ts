/** Limits how many writes are in progress at the same time. */
export class WritePipeline {
  private readonly running = new Set<Promise<void>>()
  private failure: { readonly error: unknown } | undefined

  constructor(private readonly size: number) {}

  /** Whether a write has failed, so that retrying the others is pointless. */
  get hasFailed(): boolean {
    return this.failure !== undefined
  }

  /** Starts `work` as soon as the limit allows it. @throws the error of earlier work. */
  async add(work: () => Promise<void>): Promise<void> {
    while (this.running.size >= this.size) await Promise.race(this.running)
    this.check()
    const run: Promise<void> = work()
      .catch((error: unknown) => {
        this.failure ??= { error }
      })
      .finally(() => this.running.delete(run))
    this.running.add(run)
  }

  /** Resolves when all work started so far has ended. @throws the first error of that work. */
  async settled(): Promise<void> {
    await Promise.all(this.running)
    this.check()
  }

  private check(): void {
    if (this.failure !== undefined) throw this.failure.error
  }
}
