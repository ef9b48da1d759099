import type { Outcome, Scene } from './scene'

/** One call that changes something. */
export interface Change {
  readonly invokeMs: number
  /** 'unknown' while it is in flight. */
  outcome: Outcome
  /** When it was acknowledged. */
  ackMs: number
}

/** Something that one call creates, and that at most one other removes. */
export interface Item {
  readonly creation: Change
  removal?: Change
}

/** The time in which a cut was taken. */
export interface CutTime {
  readonly beganMs: number
  readonly endedMs: number
}

/** The changes of a run, by which its backups are judged. */
export class PointLedger {
  readonly items = new Map<string, Item>()

  constructor(private readonly scene: Scene) {}

  /** Makes a call, and passes its record to `onBegun` first. */
  async change(
    what: string,
    call: () => Promise<unknown>,
    onBegun: (change: Change) => void,
  ): Promise<void> {
    const { scene } = this
    const ackMs = Number.POSITIVE_INFINITY
    const change: Change = { invokeMs: scene.nowMs, outcome: 'unknown', ackMs }
    onBegun(change)
    const { outcome, error } = await scene.attempt(what, call)
    change.outcome = outcome
    if (outcome === 'ok') change.ackMs = scene.nowMs
    else if (scene.isCalm) {
      scene.wrong('backup-disturbs', `${what}: ${error}`)
    }
  }

  create(name: string, call: () => Promise<unknown>): Promise<void> {
    return this.change(`create ${name}`, call, (creation) => this.items.set(name, { creation }))
  }

  remove(name: string, call: () => Promise<unknown>): Promise<void> {
    return this.change(`remove ${name}`, call, (removal) => {
      this.items.get(name)!.removal = removal
    })
  }

  /**
   * Checks that a point has all changes that were acknowledged before its cut began, or before any
   * change began that it has; and none that began after the cut, or was refused.
   * @returns the time up to which it must have all acknowledged changes.
   */
  judge(point: string, has: (name: string) => boolean, { beganMs, endedMs }: CutTime): number {
    const wrong = (rule: string, what: string) => this.scene.wrong(rule, `${point}: ${what}`)
    const mayCount = (change?: Change): change is Change =>
      change !== undefined && change.outcome !== 'fail' && change.invokeMs <= endedMs
    let completeMs = beganMs
    for (const [name, { creation, removal }] of this.items) {
      if (has(name) && !mayCount(creation)) wrong('backup-invents', `it has ${name}`)
      else if (has(name)) completeMs = Math.max(completeMs, creation.invokeMs)
      else if (creation.ackMs < beganMs && mayCount(removal)) {
        completeMs = Math.max(completeMs, removal.invokeMs)
      }
    }
    for (const [name, { creation, removal }] of this.items) {
      const [last, verb] = has(name) ? [removal, 'still has'] : [creation, 'lacks']
      if (last === undefined || last.ackMs >= completeMs) continue
      // A creation with an unknown outcome may take effect after the removal.
      if (has(name) ? creation.outcome !== 'ok' : mayCount(removal)) continue
      const rule = last.ackMs < beganMs ? 'backup-stale' : 'backup-hole'
      wrong(rule, `it ${verb} ${name}, acknowledged at ${last.ackMs.toFixed(1)} ms`)
    }
    return completeMs
  }
}
