import type { RepeatedLines, Timers } from '@cassiopeia/env'
import {
  cellKey,
  cellKind,
  cellValue,
  DataType,
  ITEMS_TYPE_AT,
  isTombstone,
  ValueKind,
} from '@cassiopeia/protocol'
import type { ExpiryFeed } from '../../../replication/watch/expiry-feed'
import type { WatchEvent, Watcher } from '../../../replication/watch/watcher'
import type { Watches } from '../../../replication/watch/watches'
import { ownRefusal } from '../protocol/refusals'

/** The prefix of all channels for changes of keys. */
export const EVENT_CHANNELS = '__key'
export const KEYSPACE = '__keyspace@0__:'
export const KEYEVENT = '__keyevent@0__:'
/** The events that are reported for a change, whichever command has made it. */
const EVENTS: readonly string[] = ['set', 'del', 'expired']
const RETRY_MS = 500
const NO_BYTES = Buffer.alloc(0)

/**
 * Whether a channel or a pattern is about changes of keys.
 * @param isAskedFor Whether `notify-keyspace-events` was set. Then patterns that also match other
 *   channels, such as `*`, count too.
 */
export function isAboutKeys(name: string, isAskedFor = false): boolean {
  if (name.startsWith(EVENT_CHANNELS)) return true
  const [beginning] = name.split(/[*?[\\]/, 1)
  return isAskedFor && beginning !== name && EVENT_CHANNELS.startsWith(beginning!)
}

/**
 * @throws ReplyError for events that are never sent: otherwise a client would wait for them in
 *   vain.
 */
export function checkChannel(name: string): void {
  if (!name.startsWith(KEYEVENT) || EVENTS.includes(name.slice(KEYEVENT.length))) return
  throw ownRefusal(`${name} never has messages: the events of keys are "set", "del" and "expired"`)
}

/**
 * Keyspace notifications. While this node has subscribers, it follows all changes of keys in the
 * cluster. A change is reported as `set` or `del`, whichever command has made it, and a key that
 * expires as `expired`.
 */
export class KeyspaceEvents {
  private watcher: Watcher | undefined
  private expiries: ExpiryFeed | undefined
  private beginning: Promise<void> | undefined
  private isWanted = false

  constructor(
    private readonly publish: (channel: Buffer, message: Buffer) => void,
    private readonly watches: () => Watches,
    private readonly timers: Timers,
    private readonly repeatedLines: RepeatedLines,
    /** Returns the value of `notify-keyspace-events`, which selects the changes to report. */
    private readonly wanted: () => string = () => ALL_EVENTS,
  ) {}

  /**
   * Resolves when all changes that begin from now on will be reported.
   * @throws CassioError if this node cannot follow changes.
   */
  begin(): Promise<void> {
    this.isWanted = true
    this.beginning ??= this.open()
    return this.beginning
  }

  /** Called when the last subscriber has left. */
  end(): void {
    this.isWanted = false
    this.beginning = undefined
    const { watcher } = this
    this.watcher = undefined
    watcher?.close()
    this.expiries?.close()
    this.expiries = undefined
  }

  private async open(): Promise<void> {
    try {
      this.expiries ??= this.watches().followExpiries((key) =>
        this.publishEvent('expired', 'x', key),
      )
      const { started } = this.expiries
      const watcher = await this.watches().open({ prefix: NO_BYTES }, undefined, false)
      await started
      // While the watch was opening, the last subscriber may have left, and another one may have
      // come.
      if (this.isWanted && this.watcher === undefined) this.follow(watcher)
      else watcher.close()
    } catch (error) {
      this.beginning = undefined
      throw error
    }
  }

  private follow(watcher: Watcher): void {
    this.watcher = watcher
    watcher.whenReady(() => {
      if (this.watcher !== watcher) return
      try {
        for (const event of watcher.take().events) this.announce(event)
        // A message may have disconnected the last subscriber.
        if (this.watcher === watcher) this.follow(watcher)
      } catch (error) {
        // Changes during the interruption are not reported. Redis does not guarantee the delivery
        // of messages either.
        const reason = (error as Error).message
        this.repeatedLines.warn('keyspace notifications are interrupted', { reason })
        this.watcher = undefined
        this.timers.after(RETRY_MS, () => this.reopen())
      }
    })
  }

  private reopen(): void {
    if (!this.isWanted || this.watcher !== undefined) return
    this.open().catch(() => this.timers.after(RETRY_MS, () => this.reopen()))
  }

  private announce(event: WatchEvent): void {
    if (event.type === 'gap') return
    const { cell } = event
    if (isTombstone(cell, 0)) this.publishEvent('del', 'g', cellKey(cell, 0))
    else
      this.publishEvent(
        'set',
        classOf(cellKind(cell, 0) as ValueKind, cellValue(cell, 0)),
        cellKey(cell, 0),
      )
  }

  private publishEvent(eventName: string, letter: string, key: Buffer): void {
    const events = this.wanted()
    if (!includesEvent(events, letter)) return
    if (includesEvent(events, 'K')) {
      this.publish(Buffer.concat([Buffer.from(KEYSPACE), key]), Buffer.from(eventName))
    }
    if (includesEvent(events, 'E')) this.publish(Buffer.from(`${KEYEVENT}${eventName}`), key)
  }
}

/**
 * The letters of `notify-keyspace-events`, which select the changes that are reported to clients. K
 * and E select the two kinds of channels, `g` deletes, `x` keys that expire, and other letters the
 * type of the value that was written.
 *
 * @see Redis, `keyspaceEventsStringToFlags`
 */
const CLASSES = 'g$lshzxetd'
const CHANNELS = 'KE'
/**
 * Letters that Redis accepts and that `A` does not include. No change here belongs to these
 * classes.
 */
const OTHERS = 'mn'

const TYPE_CLASSES: Readonly<Record<DataType, string>> = {
  [DataType.hash]: 'h',
  [DataType.list]: 'l',
  [DataType.set]: 's',
  [DataType.sortedSet]: 'z',
  [DataType.stream]: 't',
}

/** All channels and all classes. */
export const ALL_EVENTS = 'AKE'

/**
 * Parses the value of `notify-keyspace-events`.
 * @returns the letters in Redis' order; undefined if one of them is unknown.
 */
export function parseEvents(text: string): string | undefined {
  const given = new Set(text.replaceAll('A', CLASSES))
  const order = [...CLASSES, ...CHANNELS, ...OTHERS]
  if ([...given].some((letter) => !order.includes(letter))) return undefined
  return order
    .filter((letter) => given.has(letter))
    .join('')
    .replace(CLASSES, 'A')
}

/** @param letter A class, or K or E. */
export function includesEvent(events: string, letter: string): boolean {
  return events.includes(letter) || (events.includes('A') && CLASSES.includes(letter))
}

/** The class of a write, by the type of the value. */
export function classOf(kind: ValueKind, value: Buffer): string {
  return kind === ValueKind.dataType ? TYPE_CLASSES[value[ITEMS_TYPE_AT] as DataType] : '$'
}
