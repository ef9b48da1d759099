import type { ClusterView } from '@cassiopeia/kv'
import {
  CassioError,
  ConsistencyLevel,
  machineAddress,
  parseAddress,
  refusal,
} from '@cassiopeia/protocol'
import { argument } from '../../arguments/command-arguments'
import type { CommandSpec } from '../../command'
import { type Reply, ReplyError } from '../../protocol/reply'
import { MASTER_NAME } from '../../pubsub/sentinel-channels'
import type { RespGateway } from '../../resp-gateway'
import { runSubcommand, type Subcommand, type Subcommands } from '../../subcommands'
import { replicationFields, runIdOf } from './info'

/**
 * Each node acts as a Redis Sentinel. `NamedNode` chooses the master. The other machines of the
 * datacenter are the other Sentinels, and its read-only machines are the replicas.
 */

const CANNOT_SERVE = 'this node is stopping, or reaches too few other nodes'
/** Libraries that ask only the first Sentinel that accepts their connection, whatever it answers. */
const ASKS_ONE_SENTINEL = /^lettuce/i

const REPLICAS = aboutMaster('Returns the read-only nodes of this datacenter.', (gateway, seat) => {
  const { namedNode, view } = gateway.node
  const [host, port] = addressOf(view, seat)
  const link = { 'master-link-status': 'ok', 'master-host': host, 'master-port': port }
  return namedNode
    .machines(view)
    .filter((each) => namedNode.facts.isReadOnly(each))
    .map((each) => describe(gateway, each, 'slave', link))
})

const SENTINEL: Subcommands = {
  'get-master-addr-by-name': aboutMaster(
    'Returns the host and port of the node that clients should use.',
    ({ node }, seat) => addressOf(node.view, seat),
  ),
  master: aboutMaster('Describes the node that clients should use.', describeMaster),
  masters: {
    arity: 2,
    summary: 'Like MASTER, as a list. It is empty if this node cannot serve.',
    run: ({ gateway }) => {
      const seat = gateway.node.namedNode.ask()
      return seat === undefined ? [] : [describeMaster(gateway, seat)]
    },
  },
  replicas: REPLICAS,
  slaves: REPLICAS,
  sentinels: aboutMaster('Returns the other nodes of this datacenter.', (gateway) =>
    otherMachines(gateway).map((seat) => describe(gateway, seat, 'sentinel')),
  ),
}

export const SENTINEL_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'sentinel',
    arity: -2,
    flags: ['noscript', 'loading', 'stale'],
    group: 'server',
    since: '2.8.4',
    subcommands: SENTINEL,
    summary: `Names a live node of this datacenter as the master "${MASTER_NAME}".`,
    run: runSubcommand('sentinel', SENTINEL),
  },
  {
    name: 'role',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast'],
    group: 'server',
    since: '2.8.12',
    summary: 'Returns "master", or "slave" on a read-only node.',
    run: ({ gateway: { node } }) => {
      if (!node.settings.readOnly) return ['master', 0, []]
      const fields = replicationFields(node.reports.status(), true)
      return ['slave', fields.master_host ?? '', fields.master_port ?? 0, 'connected', 0]
    },
  },
]

/** Makes a node's Redis clients move when another node is named, or when this one is cut off. */
export function guideSentinelClients({ node, channels, sessions }: RespGateway): void {
  const publish = (channel: string, ...words: string[]) =>
    channels.publish(Buffer.from(channel), Buffer.from(words.join(' ')))
  node.namedNode.onSwitch = (from, to) => {
    const old = hostAndPort(from)
    // node-redis does not subscribe to +switch-master. It asks again after +sdown.
    publish('+sdown', 'master', MASTER_NAME, ...old)
    publish('+switch-master', MASTER_NAME, ...old, ...hostAndPort(to))
  }
  // Most clients ask a Sentinel again only when their connection has ended.
  node.namedNode.onCutOff = () => {
    const why = new CassioError('CASSIO_UNAVAILABLE', CANNOT_SERVE)
    for (const session of sessions) {
      const { level } = session
      if (level !== ConsistencyLevel.ONE && level !== ConsistencyLevel.LOCAL_ONE) session.leave(why)
    }
  }
}

/** Makes a subcommand whose argument is the master's name. */
function aboutMaster(
  summary: string,
  answer: (gateway: RespGateway, masterSeat: number) => Reply,
): Subcommand {
  return {
    arity: 3,
    arguments: [argument('master-name')],
    summary,
    run: ({ gateway, library }, [name]) => {
      if (name!.toString('latin1') !== MASTER_NAME) {
        throw refusal(`No such master with that name: the name is ${MASTER_NAME}`)
      }
      const { namedNode } = gateway.node
      const asksNoOther = ASKS_ONE_SENTINEL.test(library.get('lib-name') ?? '')
      const seat =
        namedNode.ask() ?? (asksNoOther ? namedNode.guess(gateway.random.unit()) : undefined)
      if (seat !== undefined) return answer(gateway, seat)
      // Clients then ask their next Sentinel. Predis does so only after this error.
      const text = `IDONTKNOW ${CANNOT_SERVE}, or finds no master: ask another Sentinel`
      throw new ReplyError(text, 'CASSIO_UNAVAILABLE')
    },
  }
}

function describeMaster(gateway: RespGateway, seat: number): Reply {
  const { namedNode, view } = gateway.node
  const replicas = namedNode.machines(view).filter((each) => namedNode.facts.isReadOnly(each))
  return describe(gateway, seat, 'master', {
    name: MASTER_NAME,
    'num-slaves': String(replicas.length),
    'num-other-sentinels': String(otherMachines(gateway).length),
  })
}

function describe(
  { node: { namedNode, view } }: RespGateway,
  seat: number,
  role: 'master' | 'slave' | 'sentinel',
  more: Readonly<Record<string, string>> = {},
): Reply {
  const [ip, port] = addressOf(view, seat)
  // A master that only this node cannot reach is still good for clients.
  const flags = role === 'master' || namedNode.isUp(view, seat) ? role : `s_down,${role}`
  const runid = runIdOf(view.map.seats[seat]!)
  return new Map(Object.entries({ name: `${ip}:${port}`, ip, port, runid, flags, ...more }))
}

function otherMachines({ node: { namedNode, view } }: RespGateway): number[] {
  return namedNode.machines(view).filter((seat) => !view.isOnOwnMachine(seat))
}

/** The advertised host and port of a member's machine, or of a former member. */
function addressOf(view: ClusterView, seat: number): [host: string, port: string] {
  const member = view.memberAt(seat)
  return hostAndPort(member ? machineAddress(member) : view.addressOf(seat))
}

function hostAndPort(address: string): [host: string, port: string] {
  const { host, port } = parseAddress(address)
  return [host, String(port)]
}
