import {
  type ClusterMember,
  invalid,
  type MembersRequest,
  parseFactors,
  ROW_HOLDERS_MAX,
} from '@cassiopeia/protocol'
import { splitList } from '../commands/node-flags'
import type { VerbInput } from '../verbs/verb'

/** The largest weight that the command passes on. The nodes check their own limit. */
const WEIGHT_MAX = 255
const PLACE_SYNTAX = 'NODE=DATACENTER/RACK'

/**
 * Parses the options of `cassio members` into a change, or undefined if they ask for none. Pure.
 *
 * @throws CassioError CASSIO_INVALID
 */
export function parseRequest(input: VerbInput): MembersRequest | undefined {
  const requested: MembersRequest = {
    ...listed('add', names(input, 'add')),
    ...listed('drain', names(input, 'drain')),
    ...listed('remove', names(input, 'remove')),
    ...listed('replace', pairs(input, 'replace', 'OLD=NEW').map(asReplacement)),
    ...listed('weights', pairs(input, 'weight', 'NODE=N').map(asWeight)),
    ...readReplicas(input),
    ...listed('home', names(input, 'home', 'datacenter')),
    ...listed('lost', names(input, 'lost', 'datacenter')),
    ...listed('place', pairs(input, 'place', PLACE_SYNTAX).map(asPlace)),
    ...readRemoval(input),
  }
  const isEmpty = Object.keys(requested).length === 0
  if (isEmpty && !input.flag('accept-loss')) return undefined
  if (isEmpty) throw invalid('--accept-loss needs --remove or --replace, or --lost')
  return { ...requested, ...(input.flag('accept-loss') ? { acceptLoss: true } : {}) }
}

function readRemoval(input: VerbInput): MembersRequest {
  const name = 'remove-dead-after'
  const removeDeadAfterMs = input.text(name) === 'off' ? null : input.durationMs(name)
  return removeDeadAfterMs === undefined ? {} : { removeDeadAfterMs }
}

/** Reads `--rf 3`, or `--rf east=3,west=3`. */
export function readReplicas(input: VerbInput): MembersRequest {
  const text = input.text('rf')
  if (text === undefined) return {}
  if (!text.includes('='))
    return { replicationFactor: input.wholeNumber('rf', 1, ROW_HOLDERS_MAX)! }
  try {
    return { factors: parseFactors(text) }
  } catch (error) {
    throw invalid(`--rf: ${(error as Error).message}`)
  }
}

/**
 * Replaces each host name in `requested` with the full address of the member on that host, if there
 * is exactly one. A node would take a name such as 'db1' for the beginning of an id, if one fits,
 * and so might change another member. Pure.
 */
export function withWholeAddresses(
  requested: MembersRequest,
  members: readonly (Pick<ClusterMember, 'address'> & { readonly datacenter?: string })[],
): MembersRequest {
  const whole = (name: string) => {
    // A datacenter may have the same name as a host. With `--rf NAME=N`, the datacenter is meant.
    if (requested.factors && members.some(({ datacenter }) => datacenter === name)) return name
    const meant = members.filter(({ address }) => hostOf(address) === name.toLowerCase())
    return meant.length === 1 ? meant[0]!.address : name
  }
  const { add, drain, remove, replace, weights, place } = requested
  return {
    ...requested,
    ...(add && { add: add.map(whole) }),
    ...(drain && { drain: drain.map(whole) }),
    ...(remove && { remove: remove.map(whole) }),
    ...(replace && { replace: replace.map(({ old, by }) => ({ old: whole(old), by: whole(by) })) }),
    ...(place && { place: place.map((each) => ({ ...each, node: whole(each.node) })) }),
    ...(weights && {
      weights: weights.map(({ node, weight }) => ({ node: whole(node), weight })),
    }),
  }
}

function hostOf(address: string): string {
  return address.slice(0, address.lastIndexOf(':')).toLowerCase()
}

function listed(name: keyof MembersRequest, values: readonly unknown[]): MembersRequest {
  return values.length === 0 ? {} : { [name]: values }
}

/** Returns the names given to an option, whether as separate words or separated by commas. */
function names(input: VerbInput, option: string, kind: 'node' | 'datacenter' = 'node'): string[] {
  const found = input.values(option).flatMap((value) => splitList(String(value)))
  if (input.values(option).length > 0 && found.length === 0) {
    if (kind === 'datacenter') throw invalid(`--${option} names no datacenter`)
    throw invalid(`--${option} names no node; expected HOST:PORT or the beginning of an id`)
  }
  return found
}

function pairs(input: VerbInput, option: string, expected: string): [string, string][] {
  return names(input, option).map((text) => {
    const at = text.indexOf('=')
    const [left, right] = [text.slice(0, at).trim(), text.slice(at + 1).trim()]
    if (at > 0 && left !== '' && right !== '') return [left, right]
    throw invalid(`--${option}: expected ${expected}, not ${JSON.stringify(text)}`)
  })
}

function asReplacement([old, by]: [string, string]): { old: string; by: string } {
  return { old, by }
}

function asPlace([node, text]: [string, string]): NonNullable<MembersRequest['place']>[number] {
  const [datacenter = '', rack, ...more] = text.split('/')
  if (datacenter === '' || rack === '' || more.length > 0) {
    throw invalid(`--place: expected ${PLACE_SYNTAX}, not ${JSON.stringify(`${node}=${text}`)}`)
  }
  return { node, datacenter, ...(rack !== undefined && { rack }) }
}

function asWeight([node, text]: [string, string]): { node: string; weight: number } {
  const weight = /^\d{1,3}$/.test(text) ? Number(text) : 0
  if (weight >= 1 && weight <= WEIGHT_MAX) return { node, weight }
  throw invalid(`--weight: expected a whole number from 1 for ${node}, not ${JSON.stringify(text)}`)
}
