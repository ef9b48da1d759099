import type { RenderBlocker } from './rollout'

type Step = () => Promise<RenderBlocker | undefined>

interface Turn {
  readonly kind: 'check' | 'recheck' | 'reload'
  readonly start: Promise<unknown>
  joined: number
  ended: number
}

/**
 * Orders the checks and reloads of files that one program reads. A check such as `nginx -t` needs
 * the unchecked text at the file's real path, so no other file may reload the program meanwhile.
 * Checks may run together, since files such as a certificate and its key pass only together.
 */
export class Turns {
  private last: Turn | undefined
  private idle: Promise<unknown> = Promise.resolve()

  /** A check that fails beside another is repeated alone: the other file may be to blame. */
  async check(step: Step): Promise<RenderBlocker | undefined> {
    const turn = this.join('check')
    const failure = await this.run(turn, step)
    return failure && turn.joined > 1 ? this.run(this.join('recheck'), step) : failure
  }

  reload(step: Step): Promise<RenderBlocker | undefined> {
    return this.run(this.join('reload'), step)
  }

  private join(kind: Turn['kind']): Turn {
    const { last } = this
    const isOpen = kind !== 'recheck' && last?.kind === kind && last.ended < last.joined
    this.last = isOpen ? last : { kind, start: this.idle, joined: 0, ended: 0 }
    this.last.joined += 1
    return this.last
  }

  private run(turn: Turn, step: Step): Promise<RenderBlocker | undefined> {
    const result = turn.start.then(step).finally(() => {
      turn.ended += 1
    })
    this.idle = Promise.allSettled([this.idle, result]).then(() => {})
    return result
  }
}
