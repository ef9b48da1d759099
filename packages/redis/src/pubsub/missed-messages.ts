import { CassioError } from '@cassiopeia/protocol'
import type { Channels, Subscriptions } from './channels'
import { isSentinelChannel } from './sentinel-channels'

interface Client {
  readonly subscribed: Subscriptions | undefined
  leave(why: CassioError): void
}

/**
 * Disconnects the subscribers that may have missed a message, so that they read their data again.
 * Subscribers of only Sentinel's channels stay, because their own node publishes those messages.
 * @param channels If given, only keyspace notifications were missed.
 */
export function disconnectSubscribers(
  clients: Iterable<Client>,
  channels?: Pick<Channels, 'isAboutKeys'>,
): void {
  const why = new CassioError('CASSIO_UNAVAILABLE', 'messages may have been lost; subscribe again')
  const isAffected = (name: string) => channels?.isAboutKeys(name) ?? !isSentinelChannel(name)
  for (const client of clients) {
    const { subscribed } = client
    if (subscribed === undefined) continue
    if ([...subscribed.channels, ...subscribed.patterns].some(isAffected)) client.leave(why)
  }
}
