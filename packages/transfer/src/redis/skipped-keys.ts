import { KeySet } from '@cassiopeia/protocol'

/** Why a key of a Redis was not copied. */
export type Reason =
  | { readonly what: 'type'; readonly type: string }
  | { readonly what: 'large' | 'key' | 'denied' | 'moved' | 'both' }

const EXAMPLES_MAX = 3
/** The most keys remembered per reason. Further keys are only counted, so repeats count twice. */
const KEYS_MAX = 100_000

/** The keys that were skipped for one reason. */
export interface SkippedGroup {
  readonly reason: Reason
  readonly keys: number
  readonly examples: readonly Buffer[]
}

interface Group {
  readonly reason: Reason
  readonly keys: Set<string>
  /** The number of further keys, which did not fit into `keys`. */
  uncounted: number
}

/** Keys that were not copied, grouped by reason. */
export class SkippedKeys {
  private readonly groups = new Map<string, Group>()

  /** Records why a key was skipped. An undefined `reason` means that the key is now copied. */
  note(key: Buffer, reason: Reason | undefined): void {
    if (reason === undefined && this.groups.size === 0) return
    const id = key.toString('latin1')
    for (const { keys } of this.groups.values()) keys.delete(id)
    if (reason === undefined) return
    const name = reason.what === 'type' ? `type ${reason.type}` : reason.what
    let group = this.groups.get(name)
    if (group === undefined) {
      group = { reason, keys: new KeySet(), uncounted: 0 }
      this.groups.set(name, group)
    }
    if (group.keys.size < KEYS_MAX) group.keys.add(id)
    else group.uncounted += 1
  }

  get isEmpty(): boolean {
    return this.found().length === 0
  }

  summary(): SkippedGroup[] {
    return this.found().map((group) => ({
      reason: group.reason,
      keys: countOf(group),
      examples: [...group.keys].slice(0, EXAMPLES_MAX).map((id) => Buffer.from(id, 'latin1')),
    }))
  }

  private found(): Group[] {
    return [...this.groups.values()].filter((group) => countOf(group) > 0)
  }
}

function countOf({ keys, uncounted }: Group): number {
  return keys.size + uncounted
}
