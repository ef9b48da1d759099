import type { RepeatedLines, Timer, Timers } from '@cassiopeia/env'
import {
  type ClientKeyspace,
  type ExpiryFeed,
  type WatchEvent,
  type Watches,
  type WatchLevel,
  watchLevelFor,
} from '@cassiopeia/kv'
import {
  cellKey,
  cellKind,
  cellValue,
  DataType,
  ITEMS_TYPE_AT,
  isTombstone,
  KEYSPACES_MAX,
  keyspaceIdOfKey,
  keyspaceNumber,
  ownRefusal,
  ValueKind,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import type { Glob } from '../arguments/glob'
import { ChangeFollower } from './change-follower'
import { isSentinelChannel } from './sentinel-channels'

/** The prefix of all channels of keyspace notifications. */
export const EVENT_CHANNELS = '__key'
/** The length of the longest prefix that `EVENT_CHANNEL` can match. */
const EVENT_CHANNEL_BYTES_MAX = '__keyspace@63__:'.length
const EVENT_CHANNEL = /^__key(space|event)@(0|[1-9]\d?)__:/
/** Matches the channels and patterns that never get the event `expired`. */
const ONLY_CHANGES = /^__keyevent@[^:]*:(set|del)$/
/** The events that are reported for a change, whichever command has made it. */
const EVENTS: readonly string[] = ['set', 'del', 'expired']
/** All channels that name an event and can have messages. A keyspace may be created later. */
const SENT_CHANNELS: readonly string[] = EVENTS.flatMap((event) =>
  Array.from({ length: KEYSPACES_MAX }, (_, number) => `__keyevent@${number}__:${event}`),
)
/**
 * After a doubt about one key, changes are followed this long even without subscribers. Otherwise
 * the feed would forget the key's new expiry, and disconnect the returning subscriber at that too.
 */
const RETURN_MS = 30_000
/** Stands for the keyspace number of a pattern that names no particular keyspace. */
const ANY_KEYSPACE = 'any'

/** The parsed prefix of a notification channel, such as `__keyspace@1__:`. */
export interface EventChannel {
  /** True for `__keyspace@`, which names a key. False for `__keyevent@`, which names an event. */
  readonly hasKey: boolean
  /** The number of the keyspace. */
  readonly number: number
  /** The length of the prefix. */
  readonly bytes: number
}

/** Parses a name's prefix. Undefined for other channels, or if the prefix has a wildcard. */
export function eventChannelOf(name: Buffer): EventChannel | undefined {
  const found = EVENT_CHANNEL.exec(name.toString('latin1', 0, EVENT_CHANNEL_BYTES_MAX))
  if (found === null) return undefined
  return { hasKey: found[1] === 'space', number: Number(found[2]), bytes: found[0].length }
}

/**
 * Whether a channel or a pattern is about changes of keys.
 * @param isAskedFor Whether `notify-keyspace-events` was set. Then patterns that also match other
 *   channels, such as `*`, count too.
 */
export function isAboutKeys(name: string, isAskedFor = false): boolean {
  if (name.startsWith(EVENT_CHANNELS)) return true
  if (isSentinelChannel(name)) return false
  const beginning = beginningOf(name)
  return isAskedFor && beginning !== name && EVENT_CHANNELS.startsWith(beginning)
}

/**
 * @param glob Given if `name` is a pattern.
 * @throws ReplyError if the name asks only for events that are never sent, so no client waits.
 */
export function checkEvents(name: string, glob?: Glob): void {
  if (!name.startsWith('__keyevent')) return
  if (SENT_CHANNELS.some((each) => glob?.matches(Buffer.from(each)) ?? each === name)) return
  throw ownRefusal(`${name} never has messages: the events of keys are "set", "del" and "expired"`)
}

/** Whether a subscription to a channel or pattern may be waiting for the expiry of a key. */
function awaitsExpiry(name: string, wholeKey: Buffer | undefined): boolean {
  if (ONLY_CHANGES.test(name)) return false
  if (wholeKey === undefined) return true
  const number = keyspaceNumber(keyspaceIdOfKey(wholeKey))
  const key = withoutKeyspace(wholeKey).toString('latin1')
  const channels = [`__keyspace@${number}__:${key}`, `__keyevent@${number}__:expired`]
  return channels.some((channel) => channel.startsWith(beginningOf(name)))
}

/** The part of a name before its first wildcard. */
function beginningOf(name: string): string {
  return name.split(/[*?[\\]/, 1)[0]!
}

/**
 * Publishes keyspace notifications. While this node has subscribers, it follows all changes in the
 * keyspaces that they have named. A change is reported as `set` or `del`, whichever command has
 * made it. An expired key is reported as `expired`.
 */
export class KeyspaceEvents {
  /** By the id of the keyspace. */
  private readonly followers = new Map<number, ChangeFollower>()
  /** The numbers of the keyspaces that clients have subscribed to since the last `end`. */
  private readonly numbers = new Set<number | typeof ANY_KEYSPACE>()
  private expiries: ExpiryFeed | undefined
  /** Runs for `RETURN_MS`. */
  private awaitingReturn: Timer | undefined
  private hasSubscribers = false

  constructor(
    private readonly publish: (channel: Buffer, message: Buffer) => void,
    private readonly node: { readonly watches: Watches; readonly keyspace: ClientKeyspace },
    private readonly timers: Timers,
    private readonly repeatedLines: RepeatedLines,
    /** Returns the value of `notify-keyspace-events`, which selects the changes to report. */
    private readonly wanted: () => string = () => ALL_EVENTS,
    /** Called when events may go unreported, with a test for the subscriptions that miss them. */
    private readonly onGap: (misses?: (name: string) => boolean) => void = () => {},
  ) {}

  /**
   * Resolves when all changes that begin from now on will be reported.
   * @param names Channels or patterns that are about keys.
   * @throws CassioError if this node cannot follow changes.
   */
  async begin(names: readonly Buffer[]): Promise<void> {
    const named = new Set(names.map((name) => eventChannelOf(name)?.number ?? ANY_KEYSPACE))
    for (const number of named) this.numbers.add(number)
    this.hasSubscribers = true
    this.expiries ??= this.node.watches.followExpiries(
      (key) => this.publishEvent('expired', 'x', key),
      (key) => this.expiryLevelOf(key),
      (key) => this.onExpiryGap(key),
    )
    this.adjustFollowers()
    const begun = [...this.followers]
      .filter(([id]) => named.has(keyspaceNumber(id)) || named.has(ANY_KEYSPACE))
      .map(([, follower]) => follower.begin())
    await Promise.all([this.expiries.started, ...begun])
  }

  /** Call it when the map has changed, because keyspaces may have been created or dropped. */
  onView(): void {
    if (this.numbers.size > 0) for (const added of this.adjustFollowers()) added.keepTrying()
  }

  /** Called when the last subscriber has left. */
  end(): void {
    this.hasSubscribers = false
    if (this.awaitingReturn !== undefined) return
    this.numbers.clear()
    this.adjustFollowers()
    this.expiries?.close()
    this.expiries = undefined
  }

  /** Idempotent. */
  close(): void {
    this.awaitingReturn?.cancel()
    this.awaitingReturn = undefined
    this.end()
  }

  /** @param key Absent if the expiry of any key may have been missed. */
  private onExpiryGap(key: Buffer | undefined): void {
    if (key !== undefined && this.hasSubscribers) {
      this.awaitingReturn?.cancel()
      this.awaitingReturn = this.timers.after(RETURN_MS, () => {
        this.awaitingReturn = undefined
        if (!this.hasSubscribers) this.end()
      })
    }
    this.onGap((name) => includesEvent(this.wanted(), 'x') && awaitsExpiry(name, key))
  }

  /** Opens and closes followers to match `numbers`. Returns the new followers. */
  private adjustFollowers(): readonly ChangeFollower[] {
    const { followers, numbers, node, timers, repeatedLines } = this
    const onGap = () => {
      this.expiries?.forgetChanges()
      this.onGap()
    }
    const asked = node.keyspace
      .all()
      .filter(({ number }) => numbers.has(number) || numbers.has(ANY_KEYSPACE))
    for (const [id, follower] of followers) {
      if (asked.some((each) => each.id === id)) continue
      followers.delete(id)
      follower.close()
    }
    const added = asked.filter(({ id }) => !followers.has(id))
    return added.map((keyspace) => {
      const { id, prefix } = keyspace
      const open = () =>
        node.watches.open({ prefix }, { level: watchLevelFor(keyspace.level), needsValues: false })
      const announce = (event: WatchEvent) => this.announce(event)
      const follower = new ChangeFollower({ open, announce, onGap, timers, repeatedLines })
      followers.set(id, follower)
      return follower
    })
  }

  /** The consistency level that confirms a key's expiry. Undefined if no client would get it. */
  private expiryLevelOf(key: Buffer): WatchLevel | undefined {
    const id = keyspaceIdOfKey(key)
    if (!this.followers.has(id) || !includesEvent(this.wanted(), 'x')) return undefined
    const keyspace = this.node.keyspace.at(keyspaceNumber(id))
    return keyspace && watchLevelFor(keyspace.level)
  }

  private announce(event: WatchEvent): void {
    if (event.type === 'gap') return
    const { cell } = event
    this.expiries?.noteChange(cell)
    if (isTombstone(cell, 0)) this.publishEvent('del', 'g', cellKey(cell, 0))
    else
      this.publishEvent(
        'set',
        classOf(cellKind(cell, 0) as ValueKind, cellValue(cell, 0)),
        cellKey(cell, 0),
      )
  }

  private publishEvent(eventName: string, letter: string, wholeKey: Buffer): void {
    const events = this.wanted()
    if (!includesEvent(events, letter)) return
    const key = withoutKeyspace(wholeKey)
    const number = keyspaceNumber(keyspaceIdOfKey(wholeKey))
    if (includesEvent(events, 'K')) {
      this.publish(
        Buffer.concat([Buffer.from(`__keyspace@${number}__:`), key]),
        Buffer.from(eventName),
      )
    }
    if (includesEvent(events, 'E'))
      this.publish(Buffer.from(`__keyevent@${number}__:${eventName}`), key)
  }
}

/**
 * The letters of `notify-keyspace-events` that select a class of changes: `g` for deletes, `x` for
 * expired keys, and the others for the type of the value that was written. `A` stands for all of
 * these classes. The letters K and E select the two kinds of channels.
 *
 * @see Redis, `keyspaceEventsStringToFlags`
 */
const CLASSES = 'g$lshzxetd'
const CHANNELS = 'KE'
/** Letters that Redis accepts but `A` does not include. No change here has these classes. */
const UNUSED_CLASSES = 'mn'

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
  const order = [...CLASSES, ...CHANNELS, ...UNUSED_CLASSES]
  if ([...given].some((letter) => !order.includes(letter))) return undefined
  return order
    .filter((letter) => given.has(letter))
    .join('')
    .replace(CLASSES, 'A')
}

/** @param letter A class, or K or E. */
function includesEvent(events: string, letter: string): boolean {
  return events.includes(letter) || (events.includes('A') && CLASSES.includes(letter))
}

/** The class of a write, by the type of the value. */
export function classOf(kind: ValueKind, value: Buffer): string {
  return kind === ValueKind.dataType ? TYPE_CLASSES[value[ITEMS_TYPE_AT] as DataType] : '$'
}
