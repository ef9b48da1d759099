import {
  type MembersRequest,
  parseDuration,
  parseFactorList,
  parseFactors,
  ROW_HOLDERS_MAX,
} from '@cassiopeia/protocol'
import { parseWholeNumber } from '../flags'
import { configError } from '../secret'

/** Parses the flags that spread a local cluster over several datacenters. Pure. */

const FACTOR_DEFAULT = 3
const LATENCY_MS_MAX = 1_000

/** Expands `east=2,west=1` to `['east', 'east', 'west']`: one name per node, in port order. */
export function parseSites(text: string): string[] {
  const sizes = parseForFlag('--datacenters', () => parseFactorList(text))
  if (sizes.some(([, count]) => count === 0)) {
    throw configError('--datacenters: each datacenter needs a node')
  }
  return sizes.flatMap(([name, count]) => Array<string>(count).fill(name))
}

/** Builds the node option `replicas`. `rf` is a replication factor, or a list like `east=3`. */
export function foundingReplicas(sites: readonly string[], rf: string | undefined): string {
  if (rf?.includes('=')) return rf
  const factor = rf === undefined ? undefined : parseWholeNumber('--rf', rf, 1, ROW_HOLDERS_MAX)
  const factorIn = (name: string) =>
    factor ?? Math.min(FACTOR_DEFAULT, sites.filter((each) => each === name).length)
  return [...new Set(sites)].map((name) => `${name}=${factorIn(name)}`).join()
}

/** Parses `--rf 3` or `--rf west=3` into a request to change a running cluster. */
export function replicasRequest(
  rf: string | undefined,
): Pick<MembersRequest, 'replicationFactor' | 'factors'> {
  if (rf === undefined) return {}
  if (rf.includes('=')) return { factors: parseForFlag('--rf', () => parseFactors(rf)) }
  return { replicationFactor: parseWholeNumber('--rf', rf, 1, ROW_HOLDERS_MAX) }
}

export function parseLatency(text: string): number {
  const ms = text === '0' ? 0 : parseForFlag('--latency', () => parseDuration(text, 0))
  if (ms > LATENCY_MS_MAX) throw configError('--latency is at most 1s')
  return ms
}

function parseForFlag<Result>(flag: string, parse: () => Result): Result {
  try {
    return parse()
  } catch (error) {
    throw configError(`${flag}: ${(error as Error).message}`)
  }
}
