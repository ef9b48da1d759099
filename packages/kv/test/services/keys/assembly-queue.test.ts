import { AssemblyQueue, REST_MS_MAX } from '../../../src/services/keys/assembly-queue'

/** Runs assemblies that take a given time, by a clock that jumps to the next timer. */
class World {
  /** The key and the starting time of each run. */
  readonly runs: string[] = []
  private nowMs = 0
  private readonly timers = new Set<{ atMs: number; fire: () => void }>()
  readonly turns = new AssemblyQueue<number>(
    { after: this.after.bind(this) } as never,
    () => this.nowMs,
  )

  /** @returns the number of the run that has served it. */
  take(key: string, tookMs: number, { name = '', isBusy = true, deadlineMs = 60_000 } = {}) {
    const run = async () => {
      const number = this.runs.push(`${key} ${this.nowMs}`)
      await new Promise<void>((resolve) => this.after(tookMs, resolve))
      if (name === 'failing') throw new Error('failed')
      return number
    }
    return this.turns.take(Buffer.from(key), { name, deadlineMs, run, isBusy: () => isBusy })
  }

  async until<Result>(work: Promise<Result>): Promise<Result> {
    for (;;) {
      await new Promise((resolve) => setImmediate(resolve))
      const [next] = [...this.timers].sort((a, b) => a.atMs - b.atMs)
      if (next === undefined) return work
      this.timers.delete(next)
      this.nowMs = next.atMs
      next.fire()
    }
  }

  after(ms: number, fire: () => void) {
    const timer = { atMs: this.nowMs + ms, fire }
    this.timers.add(timer)
    return { cancel: () => void this.timers.delete(timer) }
  }
}

describe('assembly turns', () => {
  test('assembly turns: readers that come during a run: share the next one', async () => {
    const world = new World()
    const first = world.take('a', 10)
    const later = new Promise<void>((resolve) => world.after(5, resolve)).then(() =>
      Promise.all([world.take('a', 10), world.take('a', 10, { name: 'ALL' }), world.take('a', 10)]),
    )
    expect(await world.until(Promise.all([first, later]))).toEqual([1, [2, 3, 2]])
    expect(world.runs).toEqual(['a 0', 'a 40', 'a 80'])
  })

  test('assembly turns: only busy keys rest, and their rests add up', async () => {
    const world = new World()
    for (const key of 'ccabab') await world.until(world.take(key, 10, { isBusy: key !== 'c' }))
    expect(world.runs).toEqual(['c 0', 'c 10', 'a 20', 'b 30', 'a 60', 'b 90'])
  })

  test('assembly turns: a rest: is bounded, leaves time for the read, and ends at close', async () => {
    const world = new World()
    await world.until(world.take('a', 5_000))
    await world.until(world.take('a', 1_000))
    await world.until(world.take('a', 100, { deadlineMs: 7_200 }))
    world.after(1, () => world.turns.close())
    await world.until(world.take('a', 0))
    expect(world.runs).toEqual(['a 0', `a ${5_000 + REST_MS_MAX}`, 'a 7100', 'a 7201'])
  })

  test('assembly turns: a run fails: the next one follows after a rest', async () => {
    const world = new World()
    const both = [world.take('a', 10, { name: 'failing' }), world.take('a', 10)]
    const ends = await world.until(Promise.allSettled(both))
    expect(ends.map(({ status }) => status)).toEqual(['rejected', 'fulfilled'])
    expect(world.runs).toEqual(['a 0', 'a 40'])
  })
})
