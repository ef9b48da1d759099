import type { RenderBlocker } from './rollout'

type Step = () => Promise<RenderBlocker | undefined>

/**
 * Orders the checks and reloads of files that one program reads. A check such as `nginx -t` needs
 * the unchecked text at the file's real path, so no other file may reload the program meanwhile.
 * Checks may run together, since files such as a certificate and its key pass only together.
 */
export class Turns {
  private readonly files = new TurnQueue()
  private readonly program = new TurnQueue()
  private readonly rejected = new Set<() => void>()

  /**
   * Records that the program has rejected a file's text. If it has rejected another file's too,
   * calls `retry` of each such file. Each file has its own random delay, so a certificate and its
   * key would otherwise never be tried together.
   */
  reject(retry: () => void): void {
    this.rejected.add(retry)
    if (this.rejected.size > 1) for (const each of this.rejected) each()
  }

  /** Undoes `reject`, once the file is current. */
  accept(retry: () => void): void {
    this.rejected.delete(retry)
  }

  /** A check that fails beside another is repeated alone: the other file may be to blame. */
  async check(step: Step): Promise<RenderBlocker | undefined> {
    const turn = this.files.join('check')
    const failure = await this.files.run(step, turn)
    return failure && turn.joined > 1 ? this.files.run(step) : failure
  }

  /** Runs a step that puts a checked text into use, and that may call `reload` and `observe`. */
  apply(step: Step): Promise<RenderBlocker | undefined> {
    return this.files.run(step, this.files.join('apply'))
  }

  /** Reloads run one at a time: two that overlap can leave two copies of a server running. */
  reload(step: Step): Promise<RenderBlocker | undefined> {
    return this.program.run(step)
  }

  /** No reload runs meanwhile, or the probe would blame this file for the program's restart. */
  observe(step: Step): Promise<RenderBlocker | undefined> {
    return this.program.run(step, this.program.join('observe'))
  }
}

interface Turn {
  readonly kind: 'check' | 'apply' | 'observe' | 'alone'
  readonly start: Promise<unknown>
  joined: number
  ended: number
}

/** Runs turns one after the other. Consecutive steps of one kind share a turn, except 'alone'. */
class TurnQueue {
  private last: Turn | undefined
  private idle: Promise<unknown> = Promise.resolve()

  join(kind: Turn['kind']): Turn {
    const { last } = this
    const isOpen = kind !== 'alone' && last?.kind === kind && last.ended < last.joined
    this.last = isOpen ? last : { kind, start: this.idle, joined: 0, ended: 0 }
    this.last.joined += 1
    return this.last
  }

  run(step: Step, turn = this.join('alone')): Promise<RenderBlocker | undefined> {
    const result = turn.start.then(step).finally(() => {
      turn.ended += 1
    })
    this.idle = Promise.allSettled([this.idle, result]).then(() => {})
    return result
  }
}
