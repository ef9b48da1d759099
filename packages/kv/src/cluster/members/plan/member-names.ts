/**
 * Finds the machines that an operator names. A machine is named by its address or its host, or by
 * the address or the beginning of the id of any of its lanes. Upper and lower case are the same.
 */
import {
  type ClusterMap,
  type ClusterMember,
  machineAddress,
  machineOf,
  machinesOf,
  parseAddress,
} from '@cassiopeia/protocol'
import { knownDatacenters, listOf, refuse } from './plan-input'

type Node = Pick<ClusterMember, 'id' | 'address' | 'machine' | 'lane'>

export interface NamedMachine {
  readonly id: string
  readonly address: string
  /** All its members, in the order of their lanes. */
  readonly lanes: readonly ClusterMember[]
  /** Those that the name matches. */
  readonly named: readonly ClusterMember[]
}

/** The present or former members that a name matches. */
export function namedAmong<Each extends Node>(nodes: readonly Each[], name: string): Each[] {
  const text = name.trim().toLowerCase()
  if (text === '') return []
  if (namesHost(nodes, name)) return nodes.filter((node) => isOnHost(node, text))
  const matching = nodes.filter((node) =>
    text.includes(':')
      ? [node.address, machineAddress(node)].some((address) => address.toLowerCase() === text)
      : node.id.toLowerCase().startsWith(text),
  )
  // `cassio members` shows a machine's id, which stays when its first member is replaced.
  return matching.length > 0 ? matching : nodes.filter(({ machine }) => machine?.startsWith(text))
}

/** A name such as 'db1' may also begin an id. It then means that id, unless the host has lanes. */
export function namesHost(nodes: readonly Node[], name: string): boolean {
  const text = name.trim().toLowerCase()
  const isId = nodes.some(({ id }) => id.toLowerCase().startsWith(text))
  return nodes.some((node) => isOnHost(node, text) && (!isId || node.lane !== undefined))
}

/** The machines of these members. */
export function machinesWith(map: ClusterMap, members: readonly ClusterMember[]): NamedMachine[] {
  const all = machinesOf(map.members)
  return [...machinesOf(members).values()].map((named) => {
    const id = machineOf(named[0]!)
    return { id, address: machineAddress(named[0]!), lanes: all.get(id)!, named }
  })
}

/**
 * @param isMeant Decides between machines with the same address. That happens when a machine has
 * lost its disk and joins again at its old address.
 * @throws CassioError CASSIO_REFUSED with a list of the members.
 */
export function findMachine(
  map: ClusterMap,
  name: string,
  isMeant: (machine: NamedMachine) => boolean,
): NamedMachine {
  const named = machinesWith(map, namedAmong(map.members, name))
  const isHost = namesHost(map.members, name)
  const isAddress = isHost
    ? named.every(({ address }) => address === named[0]!.address)
    : name.includes(':')
  const meant = isAddress && named.length > 1 ? named.filter(isMeant) : named
  if (meant.length === 1) return meant[0]!
  if (named.length > 1) {
    const members = named.flatMap((machine) => machine.named)
    const advice = isHost ? 'give its address or id' : 'give more of the id'
    throw refuse(`${name} may be ${listOf(members, true)}: ${advice}`)
  }
  const [gone] = namedAmong(map.removed, name)
  const why =
    gone === undefined
      ? 'is not a member: a new node joins first, with --join'
      : `was removed at epoch ${gone.epoch}: it can join again with an empty directory`
  const datacenters = knownDatacenters(map)
  const others =
    isAddress || datacenters.length < 2 ? '' : `. Datacenters: ${datacenters.join(', ')}`
  const subject = name === '' ? 'a node without a name' : name
  throw refuse(`${subject} ${why}. Members: ${listOf(map.members)}${others}`)
}

function isOnHost({ address }: Node, text: string): boolean {
  const host = parseAddress(address).host.toLowerCase()
  return text === host || text === `[${host}]`
}
