import { KeyMap } from '@cassiopeia/protocol'

/**
 * The most joins of one line that a client has in flight. More would spill over to the connections
 * of other nodes, arrive out of order, and leave no calls for heartbeats.
 */
const JOINS_MAX = 48

/** Sends a client's joins of each line in the order of their calls, a limited number at a time. */
export class JoinWindow {
  private readonly lines = new KeyMap<{ running: number; readonly waiting: (() => void)[] }>()

  async run<Result>(key: Buffer, join: () => Promise<Result>): Promise<Result> {
    const name = key.toString('latin1')
    const line = this.lines.get(name) ?? { running: 0, waiting: [] }
    this.lines.set(name, line)
    if (line.running < JOINS_MAX) line.running += 1
    else await new Promise<void>((resolve) => line.waiting.push(resolve))
    try {
      return await join()
    } finally {
      const next = line.waiting.shift()
      if (next !== undefined) next()
      else line.running -= 1
      if (line.running === 0) this.lines.delete(name)
    }
  }
}
