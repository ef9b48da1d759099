import { KeyMap } from '@cassiopeia/protocol'

/** The most joins of one line that a client has in flight. More would crowd out its heartbeats. */
const JOINS_MAX = 48

/**
 * Sends a client's joins of each line in the order of their calls. A crowd goes in batches, each
 * when the one before has ended. The joins of a batch leave together, so they go through one node
 * and cannot overtake each other.
 */
export class JoinWindow {
  private readonly lines = new KeyMap<{ running: number; readonly waiting: (() => void)[] }>()

  async run<Result>(key: Buffer, join: () => Promise<Result>): Promise<Result> {
    const name = key.toString('latin1')
    const line = this.lines.get(name) ?? { running: 0, waiting: [] }
    this.lines.set(name, line)
    if (line.running < JOINS_MAX && line.waiting.length === 0) line.running += 1
    else await new Promise<void>((resolve) => line.waiting.push(resolve))
    try {
      return await join()
    } finally {
      line.running -= 1
      if (line.running === 0) {
        const batch = line.waiting.splice(0, JOINS_MAX)
        line.running = batch.length
        for (const begin of batch) begin()
        if (batch.length === 0) this.lines.delete(name)
      }
    }
  }
}
