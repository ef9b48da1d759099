import { invariant } from '@cassiopeia/protocol'

/** Limits how many calls run at the same time. Further ones wait in order. */
export class CallWindow {
  private readonly waiting: (() => void)[] = []
  private underWay = 0

  constructor(private readonly max: () => number) {}

  async run<Result>(call: () => Promise<Result>): Promise<Result> {
    if (this.underWay < this.max()) this.underWay += 1
    else await new Promise<void>((resolve) => this.waiting.push(resolve))
    try {
      return await call()
    } finally {
      invariant(this.underWay > 0, 'a call that ends has a slot')
      const next = this.waiting.shift()
      // The next call takes over this one's slot, so that no later call overtakes it.
      if (next === undefined) this.underWay -= 1
      else next()
    }
  }
}
