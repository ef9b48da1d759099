/** One keyspace, from its creation to its purge. Later ones may have the same name and number. */
export interface Incarnation {
  readonly serial: number
  readonly name: string
  /** When its creation was first asked for. */
  readonly askedMs: number
  /** When its purge was first asked for. */
  purgedMs: number
}

export interface KeyspaceWrite {
  readonly name: string
  readonly key: string
  readonly value: string
  /** The keyspace that the client had last seen under this name, if any. */
  readonly seen: Incarnation | undefined
  /** The latest time at which the write can have been sent. */
  endMs: number
  /** Whether it was acknowledged at a level that no round undoes. */
  isKept: boolean
}

/** Remembers what was written under which name, and judges what is read there later. */
export class KeyspaceLedger {
  readonly incarnations: Incarnation[] = []
  private readonly writes = new Map<string, KeyspaceWrite>()

  constructor(private readonly wrong: (rule: string, message: string) => void) {}

  create(name: string, askedMs: number): Incarnation {
    const serial = this.incarnations.length
    const incarnation = { serial, name, askedMs, purgedMs: Number.POSITIVE_INFINITY }
    this.incarnations.push(incarnation)
    return incarnation
  }

  add(write: KeyspaceWrite): void {
    this.writes.set(write.value, write)
  }

  /**
   * Judges a value that was read under a name.
   * @param seen The keyspace that the client had last seen there. Its map never goes back.
   */
  judge(name: string, key: string, value: string, seen: Incarnation | undefined): void {
    const write = this.writes.get(value)
    if (write?.name !== name || write.key !== key) {
      const origin = write === undefined ? 'no client' : `${write.key} in ${write.name}`
      this.wrong('keyspace-isolation', `${key} in ${name} has ${value}, the value of ${origin}`)
    } else if (seen !== undefined && write.endMs < seen.askedMs) {
      this.wrong(
        'purged-returns',
        `${key} in ${name} has ${value}, which is older than the keyspace`,
      )
    }
  }

  /** The keys that a keyspace must have, because they can have been written only there. */
  keptIn(incarnation: Incarnation): string[] {
    const isInside = ({ seen, endMs }: KeyspaceWrite) =>
      seen === incarnation && endMs < incarnation.purgedMs
    const kept = [...this.writes.values()].filter((write) => write.isKept && isInside(write))
    return kept.map(({ key }) => key)
  }
}
