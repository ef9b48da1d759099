import type { RepeatedLines, Timers } from '@cassiopeia/env'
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
  keyspaceIdOfKey,
  keyspaceNumber,
  ownRefusal,
  ValueKind,
  withoutKeyspace,
} from '@cassiopeia/protocol'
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
  const [beginning] = name.split(/[*?[\\]/, 1)
  return isAskedFor && beginning !== name && EVENT_CHANNELS.startsWith(beginning!)
}

/** @throws ReplyError if the channel names an event that is never sent, so no client waits. */
export function checkChannel(channel: Buffer, keyspace: ClientKeyspace): void {
  const found = eventChannelOf(channel)
  if (found === undefined || found.hasKey || keyspace.at(found.number) === undefined) return
  const name = channel.toString('latin1')
  if (EVENTS.includes(name.slice(found.bytes))) return
  throw ownRefusal(`${name} never has messages: the events of keys are "set", "del" and "expired"`)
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
    this.expiries ??= this.node.watches.followExpiries(
      (key) => this.publishEvent('expired', 'x', key),
      (key) => this.expiryLevelOf(key),
      () => this.onGap((name) => includesEvent(this.wanted(), 'x') && !ONLY_CHANGES.test(name)),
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
    this.numbers.clear()
    this.adjustFollowers()
    this.expiries?.close()
    this.expiries = undefined
  }

  /** Opens and closes followers to match `numbers`. Returns the new followers. */
  private adjustFollowers(): readonly ChangeFollower[] {
    const { followers, numbers, node, timers, repeatedLines, onGap } = this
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
