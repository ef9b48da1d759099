/** Bytes of frames exchanged with a node or a group of nodes, without TLS and TCP overhead. */
export interface Traffic {
  sentBytes: number
  receivedBytes: number
}

/** Counts the traffic with each other node since the start, on dialled and accepted links. */
export class PeerTraffic {
  private readonly byNode = new Map<string, Traffic>()

  /** Returns the counters that the links with this node add to. */
  of(nodeId: string): Traffic {
    const traffic = this.byNode.get(nodeId) ?? { sentBytes: 0, receivedBytes: 0 }
    this.byNode.set(nodeId, traffic)
    return traffic
  }

  /** Sums the traffic by group. Nodes for which `groupOf` returns undefined are left out. */
  sumBy(groupOf: (nodeId: string) => string | undefined): ReadonlyMap<string, Traffic> {
    const sums = new Map<string, Traffic>()
    for (const [nodeId, { sentBytes, receivedBytes }] of this.byNode) {
      const group = groupOf(nodeId)
      if (group === undefined) continue
      const sum = sums.get(group) ?? { sentBytes: 0, receivedBytes: 0 }
      sum.sentBytes += sentBytes
      sum.receivedBytes += receivedBytes
      sums.set(group, sum)
    }
    return sums
  }
}
