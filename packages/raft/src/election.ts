import { type Configuration, isQuorum, type NodeId } from './configuration'

export interface ElectionOptions {
  /** The minimum election timeout. Each actual timeout is random, up to twice this long. */
  readonly electionTicks: number
  /** A uniform random number in [0, 1). */
  readonly random: () => number
}

/** Identifies what a vote is for. */
export interface Ballot {
  /** Whether this is a pre-vote, which binds no voter and changes no term (thesis, §9.6). */
  readonly trial: boolean
  /** The term that the candidate wants to lead. */
  readonly wanted: number
}

/** Decides when this node becomes a candidate and when it may vote, and counts its votes (§5.2). */
export class Election {
  private ballot: Ballot | undefined
  private readonly granted = new Set<NodeId>()
  /** Ticks since a leader's last message. Starts at 0, as there may already be a leader. */
  private quietTicks = 0
  /** Ticks since the election timeout was last reset. */
  private waitedTicks = 0
  private timeoutTicks = 0

  constructor(private readonly options: ElectionOptions) {
    this.wait()
  }

  get isCandidate(): boolean {
    return this.ballot !== undefined
  }

  /** Whether no leader has been heard for the minimum election timeout (§6). */
  get isQuiet(): boolean {
    return this.quietTicks >= this.options.electionTicks
  }

  /** @returns whether the election timeout is over. */
  tick(): boolean {
    this.quietTicks += 1
    this.waitedTicks += 1
    return this.waitedTicks >= this.timeoutTicks
  }

  /** Resets the election timeout. It is random, so that candidates rarely split the vote. */
  wait(): void {
    const { electionTicks, random } = this.options
    this.waitedTicks = 0
    this.timeoutTicks = electionTicks + Math.floor(random() * electionTicks)
  }

  onLeaderMessage(): void {
    this.quietTicks = 0
    this.wait()
  }

  /** Called when this node stops leading. It may then vote without waiting for a timeout. */
  onLeaderLost(): void {
    this.quietTicks = this.options.electionTicks
    this.wait()
  }

  campaign(ballot: Ballot): void {
    this.ballot = ballot
    this.granted.clear()
  }

  end(): void {
    this.ballot = undefined
  }

  /**
   * Counts a vote, if it is for the current election.
   * @returns whether the election is won.
   */
  count(from: NodeId, { trial, wanted }: Ballot, configuration: Configuration): boolean {
    if (this.ballot?.trial !== trial || this.ballot.wanted !== wanted) return false
    this.granted.add(from)
    return isQuorum(configuration, (id) => this.granted.has(id))
  }
}
