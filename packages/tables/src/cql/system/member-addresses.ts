import { type Network, sleep, type Timers } from '@cassiopeia/env'
import { type ClusterMember, ipBytes, parseAddress } from '@cassiopeia/protocol'
import type { DriverHost } from './driver-hosts'

/** A host name is looked up again after this time, because a restarted pod has a new address. */
const FRESH_MS = 2_000
/** A slow name server delays drivers this long, once. The earlier addresses are used then. */
const WAIT_MS_MAX = 1_000

/** Where a driver reaches a member. The native protocol has no host names. */
export interface MemberAddress {
  /** 4 or 16 bytes. */
  readonly ip: Buffer
  readonly port: number
}

export interface AddressPorts {
  readonly network: Pick<Network, 'resolve'>
  readonly timers: Timers
  readonly time: { readonly nowMs: number }
}

/** Finds the IP addresses of members, whose addresses in the cluster map may have host names. */
export class MemberAddresses {
  private found = new Map<string, Buffer>()
  /** For each IP address and port, the address in the map of the host that `locate` gave it to. */
  private owners = new Map<string, string>()
  private asked: readonly string[] = []
  private lookedUpMs = Number.NEGATIVE_INFINITY
  /** Set during a look-up. It settles when drivers should wait no longer. */
  private lookingUp: Promise<void> | undefined

  constructor(private readonly ports: AddressPorts) {}

  /** @returns undefined if the member's host name has not been resolved. */
  of({ address }: Pick<ClusterMember, 'address'>): MemberAddress | undefined {
    const { host, port } = parseAddress(address)
    const ip = ipOf(host) ?? this.found.get(host)
    return ip && { ip, port }
  }

  /**
   * Returns the hosts that have an address, with that address. The last address of a stopped pod
   * may have been given to another one. It then belongs only to that, also if the first pod returns
   * before the name server knows its new address.
   */
  locate(hosts: readonly DriverHost[]): [DriverHost, MemberAddress][] {
    const found = hosts.flatMap((host): [DriverHost, MemberAddress][] => {
      const address = this.of(host)
      return address === undefined ? [] : [[host, address]]
    })
    const keyOf = ({ ip, port }: MemberAddress) => `${ip.toString('hex')}:${port}`
    const rankOf = ([host, at]: [DriverHost, MemberAddress]) =>
      2 * Number(host.isLive) + Number(this.owners.get(keyOf(at)) === host.address)
    const bestLast = found.toSorted((a, b) => rankOf(a) - rankOf(b))
    this.owners = new Map(bestLast.map(([host, at]) => [keyOf(at), host.address]))
    return found.filter(([host, at]) => this.owners.get(keyOf(at)) === host.address)
  }

  /** Looks up the host names of these members, unless that has just been done. Never rejects. */
  async refresh(members: readonly ClusterMember[]): Promise<void> {
    const { network, timers, time } = this.ports
    const hosts = members.map(({ address }) => parseAddress(address).host)
    const names = [...new Set(hosts.filter((host) => ipOf(host) === undefined))]
    if (names.length === 0 || network.resolve === undefined) return
    const isFresh = time.nowMs < this.lookedUpMs + FRESH_MS
    if (isFresh && names.every((name) => this.asked.includes(name))) return
    this.lookingUp ??= Promise.race([
      this.lookUp(names).finally(() => {
        this.lookingUp = undefined
      }),
      sleep(timers, WAIT_MS_MAX),
    ])
    await this.lookingUp
  }

  private async lookUp(names: readonly string[]): Promise<void> {
    const { network, time } = this.ports
    this.found = new Map([...this.found].filter(([name]) => names.includes(name)))
    // The name of a stopped pod does not resolve. Its last address stays, so that drivers see the
    // member as down, and not as removed.
    const lookUpOne = async (name: string) => {
      const addresses = await network.resolve!(name).catch(() => [])
      const ips = addresses.flatMap((each) => ipOf(each) ?? [])
      const ip = ips.find(({ length }) => length === 4) ?? ips[0]
      if (ip !== undefined) this.found.set(name, ip)
    }
    await Promise.all(names.map(lookUpOne))
    this.asked = names
    this.lookedUpMs = time.nowMs
  }
}

function ipOf(host: string): Buffer | undefined {
  const bytes = ipBytes(host.replace(/%.*$/, ''))
  return bytes && Buffer.from(bytes)
}
