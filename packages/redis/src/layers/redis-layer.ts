import { HeldConnection, type Layer, type LayerHost } from '@cassiopeia/kv'
import { CassioError } from '@cassiopeia/protocol'
import { findCommand } from '../commands/find-command'
import { runForwarded } from '../commands/forwarded-commands'
import { guideSentinelClients } from '../commands/server/sentinel'
import type { Subscribers } from '../pubsub/channels'
import { RespConnection } from '../resp-connection'
import { RespGateway } from '../resp-gateway'

/** The Redis protocol, and its commands on collections, which the SDK's handles run too. */
export function redisLayer(host: LayerHost): Layer<RespGateway> {
  const { node, serial, calls, ports, time, membership, gate } = host
  const redis = new RespGateway(node, serial.forwarder, {
    tuning: ports.tuning,
    calls,
    regular: node.transport.regular,
    view: () => membership.view,
    nowMs: () => time.refresh(),
  })
  guideSentinelClients(redis)
  node.budgets.meters.add({
    messages: () => redis.unreadMessages.bytes,
    scripts: () => redis.scripts.bytes + redis.scriptRunner.memoryBytes,
  })
  const { remoteSubscribers } = redis
  return {
    service: redis,
    calls: [
      {
        methods: ['collection-read'],
        need: 'read',
        isGated: true,
        answersPage: true,
        client: ({ params, deadlineMs }) =>
          loadHandleCommands().readCollection(redis, params, deadlineMs),
      },
      {
        methods: ['resp'],
        need: 'peer',
        changesData: true,
        isForwardedOnce: true,
        peer: ({ params, deadlineMs }) => runForwarded(redis, params, deadlineMs),
      },
      {
        methods: ['publish'],
        need: 'peer',
        peer: ({ from, params }) => remoteSubscribers.onPublished(from, params),
      },
      {
        methods: ['subscribed'],
        need: 'peer',
        peer: ({ params }) => remoteSubscribers.onSubscribed(params),
      },
      {
        methods: ['subscribers'],
        need: 'peer',
        peer: ({ params }) => subscribersOf(redis, params),
      },
    ],
    provides: {
      redis(connection) {
        const adopt = () =>
          redis.adopt((id) => new RespConnection(id, connection, redis, findCommand))
        return gate.isOpen ? adopt() : new HeldConnection(connection, gate, adopt)
      },
      changeCollection: (...call) => loadHandleCommands().changeCollection(redis, ...call),
    },
    clients: () => redis.sessions.size,
    setView() {
      remoteSubscribers.onView()
      redis.keyspaceEvents.onView()
    },
    welcome: (hello) => remoteSubscribers.welcome(hello),
    onPeerFound: (peer, welcome) => remoteSubscribers.onPeerFound(peer, welcome),
    onPeerLost: (peer) => remoteSubscribers.onPeerLost(peer),
    // The protocol cannot announce a stop, so each connection is closed while its client is silent.
    stop: {
      endSessions: (silenceMs) => redis.endSessions(silenceMs),
      sessions: () => redis.sessions.size,
      leavePeers() {
        remoteSubscribers.close()
        redis.keyspaceEvents.close()
      },
    },
  }
}

function subscribersOf({ channels }: RespGateway, params: unknown): Subscribers {
  const { names, isListing } = (params ?? {}) as Readonly<Record<string, unknown>>
  if (Array.isArray(names) && names.every(Buffer.isBuffer)) {
    return channels.subscribersOf(names as Buffer[], isListing === true)
  }
  throw new CassioError('CASSIO_INVALID', 'no channels are named')
}

function loadHandleCommands(): typeof import('../commands/handle-commands') {
  return require('../commands/handle-commands')
}
