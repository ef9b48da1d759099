import type { Scene } from './scene'

/** 'refused': the answer has said that the write was not applied. */
export type Fate = 'open' | 'applied' | 'refused'

export interface Claim {
  readonly key: string
  readonly value: string
  fate: Fate
  /** When the answer came. */
  endMs: number
}

/** Writes that compete for keys, each with a value of its own, and where the values were shown. */
export class Claims {
  readonly all: Claim[] = []
  /** For each value, a reader that has shown it. */
  private readonly shown = new Map<string, string>()

  constructor(private readonly scene: Scene) {}

  /** @param write Writes the value to all keys. Returns false if its condition does not hold. */
  async make(
    what: string,
    keys: readonly string[],
    write: (value: string) => Promise<boolean>,
  ): Promise<void> {
    const { scene } = this
    const value = `guest${scene.unique()}`
    const claims = keys.map((key): Claim => ({ key, value, fate: 'open', endMs: 0 }))
    this.all.push(...claims)
    const done = await scene.attempt(
      `${what} ${keys} ${value}`,
      async () => `${await write(value)}`,
    )
    if (done.outcome === 'unknown') return
    const fate = done.value === 'true' ? 'applied' : 'refused'
    for (const claim of claims) Object.assign(claim, { fate, endMs: scene.nowMs })
  }

  /** The writes that were acknowledged before this time. */
  applied(beforeMs = Number.POSITIVE_INFINITY): Claim[] {
    return this.all.filter(({ fate, endMs }) => fate === 'applied' && endMs < beforeMs)
  }

  /** Notes all values in something that a reader has returned. */
  onShown(reader: string, shown: unknown): void {
    for (const [value] of String(JSON.stringify(shown)).matchAll(/guest\d{7}/g)) {
      if (!this.shown.has(value)) this.shown.set(value, `${reader} at ${this.scene.nowMs} ms`)
    }
  }

  /** Call it at the end: a value may be shown before its write is refused. */
  judge(): void {
    for (const { key, value, fate } of this.all) {
      const reader = fate === 'refused' ? this.shown.get(value) : undefined
      if (reader !== undefined) this.scene.wrong('shows-refused', `${reader}: ${key} = ${value}`)
    }
  }
}

/** Waits until a copy has all writes so far. Reports one that stays stale. */
export async function untilCurrent(scene: Scene, name: string, staleMs: () => number) {
  const beganMs = scene.nowMs
  while (staleMs() >= scene.nowMs - beganMs) {
    if (scene.nowMs - beganMs > CATCH_UP_MS_MAX) return scene.wrong('stays-stale', name)
    await scene.sleep(250)
  }
}

const CATCH_UP_MS_MAX = 60_000
