import { invalid } from '@cassiopeia/protocol'

/** An error lists at most this many mistakes. In a file that is not SQL, every statement is one. */
const MISTAKES_MAX = 100

/** Collects the mistakes of a schema, so that one error reports them all. */
export class Mistakes {
  private readonly all: { readonly message: string; readonly advice: string | undefined }[] = []

  get isFull(): boolean {
    return this.all.length >= MISTAKES_MAX
  }

  /** @param place A prefix for the message that says where the mistake is. */
  add({ message, advice }: Error & { readonly advice?: string | undefined }, place = ''): void {
    if (!this.isFull) this.all.push({ message: place + message, advice })
  }

  /** @throws CassioError CASSIO_INVALID if there are mistakes, listing one on each line. */
  check(): void {
    const { all } = this
    if (all.length === 0) return
    if (all.length === 1) throw invalid(all[0]!.message, all[0]!.advice)
    const lines = all.map(({ message, advice }) => `\n- ${message}${advice ? `. ${advice}` : ''}`)
    const count = `${this.isFull ? 'at least ' : ''}${all.length}`
    throw invalid(`the schema has ${count} mistakes:${lines.join('')}`)
  }
}
