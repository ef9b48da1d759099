import type { ClientKeyspace } from '@cassiopeia/kv'
import { beginsWith, type Permissions } from '@cassiopeia/protocol'
import type { Glob } from '../arguments/glob'
import { EVENT_CHANNELS, eventChannelOf } from './keyspace-events'
import { isSentinelChannel } from './sentinel-channels'

/**
 * Decides who may receive which messages. An ordinary channel needs a channel grant. A keyspace
 * notification (an event about a key) instead needs permission to read that key. Pure.
 *
 * A notification channel names its keyspace by number. The `keyspace` argument of these functions
 * can be any keyspace: it is used only to look up the others.
 */

const EVENT_BYTES = Buffer.from(EVENT_CHANNELS)
const ALL_CHANNELS = Buffer.from('*')

/** Whether the nodes publish on this channel. Of the users only root may, to prevent forgery. */
export function isReservedChannel(channel: Buffer): boolean {
  return isEventChannel(channel) || isSentinelChannel(channel)
}

function isEventChannel(channel: Buffer): boolean {
  return beginsWith(channel, 0, channel.length, EVENT_BYTES)
}

export function maySubscribe(
  permissions: Permissions,
  channel: Buffer,
  keyspace: ClientKeyspace,
): boolean {
  if (permissions.isRoot || isSentinelChannel(channel)) return true
  const about = aboutKeys(channel, keyspace)
  if (about === undefined) return permissions.subscribe.has(channel, 0, channel.length)
  const { prefix, key } = about
  return key === undefined ? mayReadSome(permissions, prefix) : permissions.mayRead(key)
}

/** Whether a pattern may be subscribed to. `mayReceive` still decides on each message. */
export function mayMatch(
  permissions: Permissions,
  pattern: Buffer,
  { prefix: start }: Glob,
  keyspace: ClientKeyspace,
): boolean {
  // Lettuce 6 subscribes to `*` on its Sentinels, and does not connect if they refuse.
  if (isSentinelChannel(pattern) || pattern.equals(ALL_CHANNELS)) return true
  const key = aboutKeys(start, keyspace)?.key
  if (key !== undefined) return mayReadSome(permissions, key)
  const isReadable = ({ prefix }: ClientKeyspace) => mayReadSome(permissions, prefix)
  if (isEventChannel(start) && keyspace.all().some(isReadable)) return true
  return permissions.subscribe.has(start, 0, start.length)
}

export function mayReceive(
  permissions: Permissions,
  channel: Buffer,
  message: Buffer,
  keyspace: ClientKeyspace,
): boolean {
  if (permissions.isRoot || isSentinelChannel(channel)) return true
  const about = aboutKeys(channel, keyspace)
  if (about === undefined) return permissions.subscribe.has(channel, 0, channel.length)
  return permissions.mayRead(about.key ?? Buffer.concat([about.prefix, message]))
}

/**
 * Returns the prefix of the keyspace that a notification channel is about. If the channel names a
 * key, also returns that key with the prefix. Returns undefined for ordinary channels.
 */
function aboutKeys(
  channel: Buffer,
  keyspace: ClientKeyspace,
): { readonly prefix: Buffer; readonly key?: Buffer } | undefined {
  const found = isEventChannel(channel) ? eventChannelOf(channel) : undefined
  const prefix = found && keyspace.at(found.number)?.prefix
  if (prefix === undefined) return undefined
  if (!found!.hasKey) return { prefix }
  return { prefix, key: Buffer.concat([prefix, channel.subarray(found!.bytes)]) }
}

function mayReadSome(permissions: Permissions, prefix: Buffer): boolean {
  return !permissions.readableWithin(prefix).isEmpty
}
