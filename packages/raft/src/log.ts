import { type Configuration, isVoter, type NodeId } from './configuration'
import { invariant } from './invariant'

/** The content of an entry. Each leader begins its term with an `empty` entry (§8). */
export type Content<Command> =
  | { readonly type: 'command'; readonly command: Command }
  | { readonly type: 'configuration'; readonly configuration: Configuration }
  | { readonly type: 'empty' }

export type Entry<Command> = { readonly index: number; readonly term: number } & Content<Command>

/** Stands for all entries up to `index`. `data` is the state machine after those entries (§7). */
export interface Snapshot<Data> {
  readonly index: number
  readonly term: number
  readonly configuration: Configuration
  readonly data: Data
}

/**
 * A snapshot and the entries after it. Arrays are copied on write, so an array that is being saved
 * or sent never changes.
 */
export class Log<Command, Data> {
  private latest: { readonly index: number; readonly configuration: Configuration }

  constructor(
    private start: Snapshot<Data>,
    private kept: readonly Entry<Command>[],
  ) {
    this.latest = this.configurationAt(this.lastIndex)
  }

  get snapshot(): Snapshot<Data> {
    return this.start
  }

  get entries(): readonly Entry<Command>[] {
    return this.kept
  }

  get lastIndex(): number {
    return this.start.index + this.kept.length
  }

  get lastTerm(): number {
    return this.kept.at(-1)?.term ?? this.start.term
  }

  /** The latest configuration. It applies whether it is committed or not. */
  get configuration(): Configuration {
    return this.latest.configuration
  }

  /** The index of the entry that contains the latest configuration. */
  get configurationIndex(): number {
    return this.latest.index
  }

  /**
   * Whether the group may need this node as leader: whether it votes in the last committed
   * configuration or a later one. A node that is being removed may have the only copy of the entry
   * that removes it, so it must be able to lead until that entry is committed (thesis, §4.2.2).
   */
  mayNeed(id: NodeId, committed: number): boolean {
    if (isVoter(this.configurationAt(committed).configuration, id)) return true
    return this.between(committed + 1, this.lastIndex).some(
      (entry) => entry.type === 'configuration' && isVoter(entry.configuration, id),
    )
  }

  /** Returns undefined for an index after the log's end, or before the snapshot's index. */
  termAt(index: number): number | undefined {
    if (index === this.start.index) return this.start.term
    return this.kept[index - this.start.index - 1]?.term
  }

  /** The entries from `first` to `last` that are still in the log. */
  between(first: number, last: number): readonly Entry<Command>[] {
    const { index } = this.start
    return this.kept.slice(Math.max(0, first - index - 1), Math.max(0, last - index))
  }

  /** Whether another log, with this last entry, is at least as up to date as this one (§5.4.1). */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.lastIndex)
  }

  append(entry: Entry<Command>): void {
    invariant(entry.index === this.lastIndex + 1, 'an entry follows the last one')
    invariant(entry.term >= this.lastTerm, 'the terms of entries never fall')
    this.keep(this.start, [...this.kept, entry])
  }

  /**
   * Adds a leader's entries, whose predecessor must be in both logs. At the first conflict, our
   * entry and all later entries are replaced. Without a conflict our later entries stay, because
   * the message may be an old one (§5.3).
   * @param committed The commit index. No entry up to it may be removed.
   * @returns whether the log has changed.
   */
  merge(entries: readonly Entry<Command>[], committed: number): boolean {
    const fresh = entries.findIndex(
      ({ index, term }) => index > this.start.index && this.termAt(index) !== term,
    )
    if (fresh === -1) return false
    const { index } = entries[fresh]!
    if (index <= committed)
      throw new Error(`entry ${index} was committed, and must not be replaced`)
    this.keep(this.start, [...this.between(0, index - 1), ...entries.slice(fresh)])
    return true
  }

  /** Replaces the entries up to `index`, which must be in the log, by a snapshot of `data`. */
  compact(index: number, data: Data): void {
    invariant(
      index > this.start.index && index <= this.lastIndex,
      'compacted entries are in the log',
    )
    const { configuration } = this.configurationAt(index)
    this.install({ index, term: this.termAt(index)!, configuration, data })
  }

  /** Installs a snapshot. Later entries stay only if the log has the snapshot's last entry (§7). */
  install(snapshot: Snapshot<Data>): void {
    const follows = this.termAt(snapshot.index) === snapshot.term
    this.keep(snapshot, follows ? this.between(snapshot.index + 1, this.lastIndex) : [])
  }

  private keep(start: Snapshot<Data>, entries: readonly Entry<Command>[]): void {
    invariant(start.index >= this.start.index, 'the snapshot never goes back')
    invariant(
      (entries.at(-1)?.index ?? start.index) === start.index + entries.length,
      'the log has no gap',
    )
    this.start = start
    this.kept = entries
    this.latest = this.configurationAt(this.lastIndex)
  }

  private configurationAt(last: number): { index: number; configuration: Configuration } {
    const entry = this.between(0, last).findLast(({ type }) => type === 'configuration')
    if (entry?.type === 'configuration') return entry
    return this.start
  }
}
