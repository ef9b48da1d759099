/**
 * Chooses the lane for a new connection to the machine's port.
 *
 * A pool of Redis connections expects one server: loaded scripts and `CONFIG SET` hold only within
 * a lane. So each client address has a home lane, at first the one with the fewest connections.
 * While its home does not answer, the address uses the next lane that does. Pure.
 */

/** The least recently used addresses beyond this number lose their homes. */
const HOMES_MAX = 65_536

export interface LaneLoad {
  readonly index: number
  readonly connections: number
}

export class Spread {
  private readonly homes = new Map<string, number>()
  private turn = 0

  constructor(private readonly isByAddress: boolean) {}

  /** @param lanes The lanes that take connections, in ascending order; at least one. */
  choose<Lane extends LaneLoad>(host: string, lanes: readonly Lane[]): Lane {
    if (!this.isByAddress) return this.inTurn(lanes)
    const fewest = Math.min(...lanes.map(({ connections }) => connections))
    const home =
      this.homes.get(host) ?? this.inTurn(lanes.filter((lane) => lane.connections === fewest)).index
    this.homes.delete(host)
    this.homes.set(host, home)
    if (this.homes.size > HOMES_MAX) this.homes.delete(this.homes.keys().next().value!)
    return firstFrom(home, lanes)
  }

  forgetHomes(): void {
    this.homes.clear()
  }

  private inTurn<Lane extends LaneLoad>(lanes: readonly Lane[]): Lane {
    const lane = firstFrom(this.turn, lanes)
    this.turn = lane.index + 1
    return lane
  }
}

function firstFrom<Lane extends LaneLoad>(least: number, lanes: readonly Lane[]): Lane {
  return lanes.find(({ index }) => index >= least) ?? lanes[0]!
}
