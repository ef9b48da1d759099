import type { Simulation } from '@cassiopeia/env'

/** The links between the datacenters of a simulation: their latency, cuts and traffic. */
export class LongLinks {
  /** The datacenter of each process, by the process's name. */
  private readonly sites = new Map<string, string>()

  constructor(
    private readonly simulation: Simulation,
    private readonly latencyMs: number,
  ) {}

  place(process: string, datacenter: string): void {
    this.sites.set(process, datacenter)
    if (this.latencyMs === 0) return
    for (const [other, site] of this.sites) {
      this.simulation.setDistance(process, other, site === datacenter ? 0 : this.latencyMs)
    }
  }

  /** Cuts the links between a datacenter and all processes that are now in other datacenters. */
  cut(datacenter: string, direction: 'both' | 'out' | 'in'): void {
    for (const [inside, outside] of this.pairs(datacenter, undefined)) {
      if (direction !== 'in') this.simulation.cut(inside, outside, 'one-way')
      if (direction !== 'out') this.simulation.cut(outside, inside, 'one-way')
    }
  }

  bytesSent(from: string | undefined, to: string | undefined): number {
    return this.pairs(from, to).reduce((sum, [a, b]) => sum + this.simulation.bytesSent(a, b), 0)
  }

  /** The pairs of processes in different datacenters. Undefined stands for any datacenter. */
  private pairs(from: string | undefined, to: string | undefined): [string, string][] {
    const pairs: [string, string][] = []
    for (const [a, here] of this.sites) {
      for (const [b, there] of this.sites) {
        if (here !== there && here === (from ?? here) && there === (to ?? there)) pairs.push([a, b])
      }
    }
    return pairs
  }
}
