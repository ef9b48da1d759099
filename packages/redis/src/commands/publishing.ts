import { nextTurn } from '@cassiopeia/env'
import { isLocalLevel, KeyMap, sum } from '@cassiopeia/protocol'
import { argument, many, optional } from '../arguments/command-arguments'
import { Glob } from '../arguments/glob'
import type { CommandSpec } from '../command'
import { Encoded, encodeReply, MultipleReplies, Push, type Reply } from '../protocol/reply'
import { maySubscribe } from '../pubsub/channel-access'
import {
  checkChannelSize,
  NAMES_PER_TURN,
  type Subscribers,
  type SubscriptionKind,
} from '../pubsub/channels'
import { isSentinelChannel } from '../pubsub/sentinel-channels'
import type { RespGateway } from '../resp-gateway'
import type { RespSession } from '../resp-session'
import { runSubcommand, type Subcommands } from '../subcommands'

const CHANNEL = argument('channel')
const PATTERN = argument('pattern', 'pattern')
const FLAGS = ['pubsub', 'noscript', 'loading', 'stale'] as const

/** Returns the subscriptions of this node's clients, and those of all other nodes that answer. */
async function subscribersOf(
  { remoteSubscribers, channels }: RespGateway,
  names: readonly Buffer[],
  isListing = false,
): Promise<readonly Subscribers[]> {
  const others = await remoteSubscribers.subscribersOf(names, isListing)
  return [channels.subscribersOf(names, isListing), ...others]
}

const SUBCOMMANDS: Subcommands = {
  channels: {
    arity: -2,
    arguments: [optional(PATTERN)],
    summary: 'Returns the channels that clients have subscribed to.',
    run: async ({ gateway, login, keyspace }, [pattern]) => {
      const glob = pattern && new Glob(pattern)
      const names = (await subscribersOf(gateway, [], true)).flatMap((each) => each.names)
      const distinct = new KeyMap(names.map((name) => [name.toString('latin1'), name])).values()
      return [...distinct].filter(
        (name) => maySubscribe(login.permissions, name, keyspace) && (glob?.matches(name) ?? true),
      )
    },
  },
  numsub: {
    arity: -2,
    arguments: [optional(many(CHANNEL))],
    summary: 'Returns how many clients have subscribed to each channel.',
    run: async ({ gateway }, names) => {
      const found = await subscribersOf(gateway, names)
      return names.flatMap((name, i) => [name, sum(found.map(({ counts }) => counts[i]!))])
    },
  },
  numpat: {
    arity: 2,
    summary: 'Returns how many patterns clients have subscribed to.',
    run: async ({ gateway }) => {
      return sum((await subscribersOf(gateway, [])).map(({ patterns }) => patterns))
    },
  },
}

export const PUBLISHING_COMMANDS: readonly CommandSpec[] = [
  subscribing('subscribe', CHANNEL, 'Subscribes to channels.', 'channels'),
  subscribing(
    'psubscribe',
    PATTERN,
    'Subscribes to all channels that match a pattern.',
    'patterns',
  ),
  unsubscribing('unsubscribe', CHANNEL, 'Ends subscriptions to channels.', 'channels'),
  unsubscribing('punsubscribe', PATTERN, 'Ends subscriptions to patterns.', 'patterns'),
  {
    name: 'publish',
    arity: 3,
    flags: ['pubsub', 'loading', 'stale', 'fast'],
    group: 'pubsub',
    since: '2.0.0',
    arguments: [CHANNEL, argument('message')],
    summary: "Sends a message to a channel's subscribers on all nodes. Returns their number.",
    run: ({ gateway, level, executing }, [channel, message]) => {
      checkChannelSize(channel!)
      const sent = executing?.sent?.get(message!)
      if (sent !== undefined) return sent
      return gateway.publish(channel!, message!, isLocalLevel(level))
    },
  },
  {
    name: 'pubsub',
    arity: -2,
    flags: [],
    group: 'pubsub',
    since: '2.8.0',
    subcommands: SUBCOMMANDS,
    summary: 'Returns information about subscriptions.',
    run: runSubcommand('pubsub', SUBCOMMANDS),
  },
]

function subscribing(
  name: string,
  what: typeof CHANNEL,
  summary: string,
  kind: SubscriptionKind,
): CommandSpec {
  return {
    name,
    arity: -2,
    flags: FLAGS,
    alone: true,
    group: 'pubsub',
    since: '2.0.0',
    arguments: [many(what)],
    summary,
    run: (session, names) => {
      const { channels, keyspaceEvents, remoteSubscribers } = session.gateway
      // The client may have left during an EXEC. A subscription made now would never end.
      if (session.closed) return null
      const isFirst = !hearsOtherNodes(session)
      const had = session.subscribed?.[kind]
      const added = names.filter((each) => had?.has(each.toString('latin1')) !== true)
      const counts = channels.subscribe(session, kind, names)
      const replies = new MultipleReplies(names.map((each, i) => new Push([name, each, counts[i]])))
      // The reply waits until the subscriber can no longer miss a message or a key change.
      const announced = isFirst ? remoteSubscribers.announce(session) : undefined
      // This node publishes Sentinel's messages itself, and they matter most while another hangs.
      if (names.every(isSentinelChannel)) return replies
      const aboutKeys = names.filter((each) => channels.isAboutKeys(each.toString('latin1')))
      const isAboutKeys = aboutKeys.length > 0
      if (announced === undefined && !isAboutKeys) return replies
      if (isFirst) session.writer.holdMessages()
      return Promise.all([announced, isAboutKeys && keyspaceEvents.begin(aboutKeys)]).then(
        () => replies,
        (error: unknown) => {
          // The client gets an error, so it must not remain subscribed.
          for (const each of added) channels.unsubscribe(session, kind, each.toString('latin1'))
          session.writer.dropHeldMessages()
          throw error
        },
      )
    },
  }
}

/** Whether a client has subscribed to more than Sentinel's channels. */
function hearsOtherNodes({ subscribed }: RespSession): boolean {
  for (const names of [subscribed?.channels, subscribed?.patterns]) {
    for (const name of names ?? []) if (!isSentinelChannel(name)) return true
  }
  return false
}

function unsubscribing(
  name: string,
  what: typeof CHANNEL,
  summary: string,
  kind: SubscriptionKind,
): CommandSpec {
  return {
    name,
    arity: -1,
    flags: FLAGS,
    alone: true,
    group: 'pubsub',
    since: '2.0.0',
    arguments: [optional(many(what))],
    summary: `${summary} Without names, ends all of them.`,
    run: (session, given) => {
      const all = session.subscribed?.[kind] ?? []
      const names = given.length > 0 ? given.map((each) => each.toString('latin1')) : [...all]
      if (names.length === 0) return new Push([name, null, session.subscriptions])
      const end = (each: string): Reply => {
        session.gateway.channels.unsubscribe(session, kind, each)
        return new Push([name, Buffer.from(each, 'latin1'), session.subscriptions])
      }
      if (names.length > NAMES_PER_TURN) return inTurns(session, names, end)
      return new MultipleReplies(names.map(end))
    },
  }
}

/** Ends many subscriptions, and lets other clients be served in between. */
async function inTurns(
  session: RespSession,
  names: readonly string[],
  end: (name: string) => Reply,
): Promise<Reply> {
  const replies: Reply[] = []
  for (let at = 0; at < names.length && !session.closed; at += NAMES_PER_TURN) {
    const some = new MultipleReplies(names.slice(at, at + NAMES_PER_TURN).map(end))
    replies.push(new Encoded(encodeReply(some, session.version)))
    await nextTurn(session.gateway.timers)
  }
  return new MultipleReplies(replies)
}
