import type { Ports, Timer } from '@cassiopeia/env'
import { formatAddress, parseAddress, srvNameOf } from '@cassiopeia/protocol'
import { JOIN_FUNCTION, type NodeSettings } from '../../base/common/options'

/** A lookup that takes longer is aborted, and its result is ignored. */
export const LOOKUP_MS = 10_000
/** The shortest pause between two lookups of one source. Attempts to join can be more frequent. */
const PAUSE_MS = 500
/** Limits the connections that one source causes. */
const ADDRESSES_MAX = 32
/** In a longer list, each lookup moves on by this many, so that every address gets its turn. */
const ADDRESSES_STEP = 8

/** An SRV name, or the user's function. */
interface Source {
  readonly name: string
  /** The result of the last lookup that succeeded. */
  addresses: readonly string[]
  offset: number
  failure?: string | undefined
  lookup?: AbortController | undefined
  /** Set during a lookup, and during the pause after it. */
  timer?: Timer | undefined
}

/**
 * The addresses that the option `join` stands for. Lookups run in the background and independently,
 * so one that hangs delays neither the others nor the fixed addresses.
 */
export class Seeds {
  readonly fixed: readonly string[]
  private readonly sources: Source[]

  /** @param onFound Gets the present addresses of all sources, after each successful lookup. */
  constructor(
    private readonly settings: Pick<NodeSettings, 'join' | 'joinFunction'>,
    private readonly ports: Pick<Ports, 'network' | 'timers' | 'logger'>,
    private readonly onFound: (addresses: readonly string[]) => void,
  ) {
    this.fixed = settings.join.filter((seed) => !needsLookup(seed))
    this.sources = settings.join
      .filter(needsLookup)
      .map((name) => ({ name, addresses: [], offset: 0 }))
  }

  /** Begins a lookup of each source, unless one is running or has just ended. */
  refresh(): void {
    for (const source of this.sources) if (source.timer === undefined) this.begin(source)
  }

  close(): void {
    for (const { timer, lookup } of this.sources.splice(0)) {
      timer?.cancel()
      lookup?.abort()
    }
  }

  private begin(source: Source): void {
    const lookup = new AbortController()
    const { signal } = lookup
    source.lookup = lookup
    source.timer = this.ports.timers.after(LOOKUP_MS, () => {
      this.end(source, `no answer within ${LOOKUP_MS / 1_000} s`)
      lookup.abort()
    })
    this.lookUp(source.name, signal).then(
      (addresses) => signal.aborted || this.take(source, addresses),
      (error: unknown) => signal.aborted || this.end(source, reasonOf(error)),
    )
  }

  private async lookUp(name: string, signal: AbortSignal): Promise<string[]> {
    const { joinFunction } = this.settings
    if (name === JOIN_FUNCTION) return parseAddresses(await joinFunction!({ signal }))
    const { network } = this.ports
    if (network.resolveSrv === undefined) throw new Error('this network has no DNS')
    return parseAddresses((await network.resolveSrv(srvNameOf(name)!, signal)).map(formatAddress))
  }

  private take(source: Source, all: readonly string[]): void {
    const at = source.offset % all.length
    source.addresses = [...all.slice(at), ...all.slice(0, at)].slice(0, ADDRESSES_MAX)
    source.offset = at + ADDRESSES_STEP
    this.end(source, undefined)
    this.onFound(this.sources.flatMap(({ addresses }) => addresses))
  }

  private end(source: Source, failure: string | undefined): void {
    if (failure !== undefined && failure !== source.failure) {
      this.ports.logger.warn('no nodes to join are found', { source: source.name, reason: failure })
    }
    source.failure = failure
    source.lookup = undefined
    source.timer?.cancel()
    source.timer = this.ports.timers.after(PAUSE_MS, () => {
      source.timer = undefined
    })
  }
}

export function needsLookup(seed: string): boolean {
  return seed === JOIN_FUNCTION || srvNameOf(seed) !== undefined
}

function parseAddresses(given: unknown): string[] {
  if (!Array.isArray(given) || [...given].some((each) => typeof each !== 'string')) {
    throw new TypeError("expected a list of addresses, such as ['10.0.0.1:9000']")
  }
  if (given.length === 0) throw new RangeError('the list of addresses is empty')
  return [...new Set(given.map((each) => formatAddress(parseAddress(each))))].sort()
}

/** The user's function may throw any value, even one that `String` cannot convert. */
function reasonOf(error: unknown): string {
  const reason = (error as Error | undefined)?.message ?? error
  return typeof reason === 'string' ? reason : 'it has failed without a message'
}
