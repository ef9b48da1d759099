import type { Timers } from '@cassiopeia/env'
import type { ClientAccount, ClientKeyspace, Login } from '@cassiopeia/kv'
import { CassioError, invariant, KEY_BYTES_MAX, ownRefusal } from '@cassiopeia/protocol'
import { Glob } from '../arguments/glob'
import { encodeReply, Push, type RespVersion } from '../protocol/reply'
import { mayMatch, mayReceive, maySubscribe } from './channel-access'
import { checkEvents, isAboutKeys } from './keyspace-events'
import { type Message, messageOf } from './unread-messages'

export interface Subscriber {
  readonly login: Login
  readonly version: RespVersion
  readonly account: ClientAccount
  /** Undefined until the client subscribes. Only `Channels` changes this field. */
  subscribed: Subscriptions | undefined
  deliver(message: Message): void
}

/** The subscriptions of one client. Names are latin1 strings of their bytes. */
export interface Subscriptions {
  readonly channels: Set<string>
  readonly patterns: Set<string>
  readonly account: ClientAccount
  /** Undefined once the client has left, while its names are still being removed. */
  client: Subscriber | undefined
}

export type SubscriptionKind = 'channels' | 'patterns'

interface Pattern {
  readonly glob: Glob
  readonly subscribers: Set<Subscriptions>
}

/** What the clients of one node have subscribed to. */
export interface Subscribers {
  /** The names of all channels with subscribers, if they were asked for. */
  readonly names: readonly Buffer[]
  /** The number of subscribers of each channel that was asked for. */
  readonly counts: readonly number[]
  readonly patterns: number
}

/** The memory overhead of a subscription, besides its name, which is stored twice. */
const SUBSCRIPTION_BYTES = 320
/** How many subscriptions are removed per event loop turn, which takes about a millisecond. */
export const NAMES_PER_TURN = 2_048
/** Limits a subscribed name's length. V8 hashes longer strings by length, so they would collide. */
const SUBSCRIBED_BYTES_MAX = 16_383
/** The longest channel name for PUBLISH. It fits the keyspace notifications of any key. */
export const CHANNEL_BYTES_MAX = '__keyspace@0__:'.length + KEY_BYTES_MAX
/**
 * Limits the total matching cost (`Glob.searchSteps`) of all patterns. At the limit, matching the
 * longest channel name against all patterns takes about as long as a script may run.
 */
const SEARCH_STEPS_MAX = 8_192

/** @throws ReplyError if the name exceeds `bytesMax`, by default the limit for PUBLISH. */
export function checkChannelSize({ length }: Buffer, bytesMax = CHANNEL_BYTES_MAX): void {
  if (length <= bytesMax) return
  throw ownRefusal(`the channel's name has ${length} bytes; the limit is ${bytesMax}`)
}

/**
 * The subscriptions of a node's clients. Each is charged to its client's memory account. Adding or
 * removing a subscription takes constant time.
 */
export class Channels {
  private readonly byName = new Map<string, Set<Subscriptions>>()
  private readonly patterns = new Map<string, Pattern>()
  private searchSteps = 0
  /**
   * How many subscriptions need keyspace notifications. The second count applies if
   * `notify-keyspace-events` is set: then broad patterns such as `*` need them too.
   */
  private aboutKeys = 0
  private aboutKeysIfAsked = 0
  /** Clients that have left and whose subscriptions are still being removed, oldest first. */
  private readonly leaving = new Set<Subscriptions>()

  /**
   * @param onUnwatched Called when the last subscriber to keyspace notifications has left.
   * @param areEventsAskedFor Whether `notify-keyspace-events` was set.
   */
  constructor(
    private readonly timers: Pick<Timers, 'soon'>,
    private readonly onUnwatched: () => void,
    private readonly areEventsAskedFor: () => boolean,
    private readonly keyspace: ClientKeyspace,
  ) {}

  get isEmpty(): boolean {
    return this.byName.size === 0 && this.patterns.size === 0
  }

  /** Whether a pattern such as `*` is subscribed to. */
  get hasBroadPatterns(): boolean {
    return this.aboutKeysIfAsked > this.aboutKeys
  }

  /** Calls `onUnwatched` if no subscription needs keyspace notifications any more. */
  checkWatched(): void {
    const left = this.areEventsAskedFor() ? this.aboutKeysIfAsked : this.aboutKeys
    if (left === 0) this.onUnwatched()
  }

  /** Whether a subscription to this channel or pattern needs keyspace notifications. */
  isAboutKeys(name: string): boolean {
    return isAboutKeys(name, this.areEventsAskedFor())
  }

  /**
   * Subscribes to all of these channels or patterns, or to none.
   * @returns the client's number of subscriptions after each name.
   * @throws ReplyError for a name that is refused; CassioError if the names exceed a limit.
   */
  subscribe(client: Subscriber, kind: SubscriptionKind, names: readonly Buffer[]): number[] {
    const { account } = client
    client.subscribed ??= { channels: new Set(), patterns: new Set(), account, client }
    const own = client.subscribed
    const added: string[] = []
    try {
      return names.map((bytes) => {
        const name = bytes.toString('latin1')
        if (!own[kind].has(name)) {
          if (kind === 'channels') this.addChannel(own, name, bytes)
          else this.addPattern(own, name, bytes)
          own[kind].add(name)
          added.push(name)
          this.countAboutKeys(name, 1)
        }
        return own.channels.size + own.patterns.size
      })
    } catch (error) {
      for (const name of added) this.remove(own, kind, name)
      throw error
    }
  }

  unsubscribe({ subscribed }: Subscriber, kind: SubscriptionKind, name: string): void {
    if (subscribed?.[kind].has(name) === true) this.remove(subscribed, kind, name)
  }

  /** Ends all subscriptions of a client. If there are many, removal takes several turns. */
  forget(client: Subscriber): void {
    const own = client.subscribed
    if (own === undefined) return
    client.subscribed = undefined
    own.client = undefined
    if (own.channels.size + own.patterns.size <= NAMES_PER_TURN) {
      this.removeSome(own, NAMES_PER_TURN)
    } else if (this.leaving.add(own).size === 1) this.timers.soon(() => this.removeLeaving())
  }

  /** Whether a client's permissions still cover all its subscriptions. */
  areAllowed({ login: { permissions }, subscribed }: Subscriber): boolean {
    const { channels = [], patterns = [] } = subscribed ?? {}
    return (
      [...channels].every((name) =>
        maySubscribe(permissions, Buffer.from(name, 'latin1'), this.keyspace),
      ) &&
      [...patterns].every((name) =>
        mayMatch(
          permissions,
          Buffer.from(name, 'latin1'),
          this.patterns.get(name)!.glob,
          this.keyspace,
        ),
      )
    )
  }

  /** @returns how many of this node's clients received the message. */
  publish(channel: Buffer, message: Buffer): number {
    const send = (subscribers: ReadonlySet<Subscriptions>, push: Push): number => {
      const encoded: Partial<Record<RespVersion, Message>> = {}
      let count = 0
      for (const { client } of subscribers) {
        if (!client || !mayReceive(client.login.permissions, channel, message, this.keyspace))
          continue
        const { version } = client
        encoded[version] ??= messageOf(encodeReply(push, version))
        client.deliver(encoded[version])
        count += 1
      }
      return count
    }
    const named = this.byName.get(channel.toString('latin1'))
    let count = named === undefined ? 0 : send(named, new Push(['message', channel, message]))
    for (const [name, { glob, subscribers }] of this.patterns) {
      if (!glob.matches(channel)) continue
      count += send(
        subscribers,
        new Push(['pmessage', Buffer.from(name, 'latin1'), channel, message]),
      )
    }
    return count
  }

  /**
   * @param names The channels whose subscribers are counted.
   * @param isListing Whether the names of all channels are wanted.
   */
  subscribersOf(names: readonly Buffer[], isListing: boolean): Subscribers {
    return {
      names: isListing ? [...this.byName.keys()].map((name) => Buffer.from(name, 'latin1')) : [],
      counts: names.map((name) => this.countOf(name)),
      patterns: this.patterns.size,
    }
  }

  /** @returns each channel with its number of subscribers; undefined if more than `max` exist. */
  counts(max: number): readonly (readonly [Buffer, number])[] | undefined {
    if (this.byName.size > max) return undefined
    return [...this.byName].map(([name, { size }]) => [Buffer.from(name, 'latin1'), size])
  }

  /** As `counts`, for patterns. */
  patternCounts(max: number): ReturnType<Channels['counts']> {
    if (this.patterns.size > max) return undefined
    return [...this.patterns].map(([name, each]) => [
      Buffer.from(name, 'latin1'),
      each.subscribers.size,
    ])
  }

  /** Counts the subscriptions to a channel, and to the patterns that match it. */
  receiversOf(channel: Buffer): number {
    let count = this.countOf(channel)
    for (const { glob, subscribers } of this.patterns.values()) {
      if (glob.matches(channel)) count += subscribers.size
    }
    return count
  }

  private countOf(channel: Buffer): number {
    return this.byName.get(channel.toString('latin1'))?.size ?? 0
  }

  private addChannel(own: Subscriptions, name: string, bytes: Buffer): void {
    checkChannelSize(bytes, SUBSCRIBED_BYTES_MAX)
    checkEvents(name)
    own.account.take(subscriptionBytes(name), 'subscribe to fewer channels, or use a pattern')
    this.byName.set(name, (this.byName.get(name) ?? new Set()).add(own))
  }

  private addPattern(own: Subscriptions, name: string, bytes: Buffer): void {
    const known = this.patterns.get(name)
    const pattern = known ?? { glob: new Glob(bytes), subscribers: new Set() }
    checkEvents(name, pattern.glob)
    const steps = known === undefined ? pattern.glob.searchSteps : 0
    if (this.searchSteps + steps > SEARCH_STEPS_MAX) {
      const message =
        `this node's clients may have ${SEARCH_STEPS_MAX} patterns with text after a *, and ` +
        'fewer if they are long; use channels, or patterns that end with their only *'
      throw new CassioError('CASSIO_OVERLOADED', message)
    }
    own.account.take(subscriptionBytes(name, pattern.glob), 'subscribe to fewer patterns')
    this.searchSteps += steps
    pattern.subscribers.add(own)
    this.patterns.set(name, pattern)
  }

  private remove(own: Subscriptions, kind: SubscriptionKind, name: string): void {
    const pattern = kind === 'patterns' ? this.patterns.get(name) : undefined
    const subscribers = kind === 'patterns' ? pattern?.subscribers : this.byName.get(name)
    const isListed = own[kind].delete(name) && subscribers?.delete(own) === true
    invariant(isListed, 'a client and its subscription know of each other')
    own.account.give(subscriptionBytes(name, pattern?.glob))
    if (subscribers!.size === 0) {
      if (pattern === undefined) this.byName.delete(name)
      else this.patterns.delete(name)
      this.searchSteps -= pattern?.glob.searchSteps ?? 0
    }
    if (this.countAboutKeys(name, -1) && this.isAboutKeys(name)) this.checkWatched()
  }

  /** Adjusts `aboutKeys` and `aboutKeysIfAsked`. Returns whether `name` is in either count. */
  private countAboutKeys(name: string, change: 1 | -1): boolean {
    if (!isAboutKeys(name, true)) return false
    this.aboutKeysIfAsked += change
    if (isAboutKeys(name)) this.aboutKeys += change
    return true
  }

  /** Removes up to `max` subscriptions of a client. @returns how many it has removed. */
  private removeSome(own: Subscriptions, max: number): number {
    let count = 0
    for (const kind of ['channels', 'patterns'] as const) {
      for (const name of own[kind]) {
        if (count === max) return count
        this.remove(own, kind, name)
        count += 1
      }
    }
    return count
  }

  private removeLeaving(): void {
    let left = NAMES_PER_TURN
    for (const own of this.leaving) {
      left -= this.removeSome(own, left)
      if (left === 0) break
      this.leaving.delete(own)
    }
    if (this.leaving.size > 0) this.timers.soon(() => this.removeLeaving())
  }
}

function subscriptionBytes(name: string, glob?: Glob): number {
  return SUBSCRIPTION_BYTES + 2 * name.length + (glob?.memoryBytes ?? 0)
}
