import { type Network, sleep, type Timers } from '@cassiopeia/env'
import { type ClusterMember, ipBytes, parseAddress } from '@cassiopeia/protocol'

/** A host name is looked up again after this time, because a restarted pod has a new address. */
const FRESH_MS = 2_000
/** A slow name server delays a driver this long. The earlier addresses are used then. */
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
  private lookedUpMs = Number.NEGATIVE_INFINITY
  private lookingUp: Promise<void> | undefined

  constructor(private readonly ports: AddressPorts) {}

  /** @returns undefined if the member's host name has not been resolved. */
  of({ address }: Pick<ClusterMember, 'address'>): MemberAddress | undefined {
    const { host, port } = parseAddress(address)
    const ip = ipOf(host) ?? this.found.get(host)
    return ip && { ip, port }
  }

  /** Looks up the host names of these members, unless that has just been done. Never rejects. */
  async refresh(members: readonly ClusterMember[]): Promise<void> {
    const { network, timers, time } = this.ports
    const hosts = members.map(({ address }) => parseAddress(address).host)
    const names = [...new Set(hosts.filter((host) => ipOf(host) === undefined))]
    if (names.length === 0 || network.resolve === undefined) return
    const isFresh = time.nowMs < this.lookedUpMs + FRESH_MS
    if (isFresh && names.every((name) => this.found.has(name))) return
    this.lookingUp ??= this.lookUp(names).finally(() => {
      this.lookingUp = undefined
    })
    await Promise.race([this.lookingUp, sleep(timers, WAIT_MS_MAX)])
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
    this.lookedUpMs = time.nowMs
  }
}

function ipOf(host: string): Buffer | undefined {
  const bytes = ipBytes(host.replace(/%.*$/, ''))
  return bytes && Buffer.from(bytes)
}
