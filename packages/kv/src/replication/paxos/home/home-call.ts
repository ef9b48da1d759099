import { CassioError, isListOf, isSerial } from '@cassiopeia/protocol'
import { fieldsOf } from '../../../cluster/topology/peer-interface'
import { isCell, isKey } from '../steps/step-format'

/** The calls that a node forwards whole to a key's home, the datacenters that run Paxos. */
export type ForwardedMethod = 'serial' | 'transaction' | 'resp'

/** The data that travels to the home with an operation. The rules are those of `home.ts`. */
export interface CarriedCells {
  /** The newest plain (non-atomic) cells in the sender's datacenter, to apply first (rule 1). */
  readonly plain: readonly Buffer[]
  /** The operation's keys, as far as they are known. */
  readonly keys: readonly Buffer[]
  /** Whether the answer must have the decided cells (rule 2). */
  readonly wantsCells: boolean
  /** The epoch of the cluster map that the sender used to look for plain cells. */
  readonly epoch: number
}

/** The call 'at-home', which forwards a call. Without `method` it only delivers plain cells. */
export interface HomeCall extends CarriedCells {
  readonly method?: ForwardedMethod | undefined
  readonly params?: unknown
  /** Whether a node of the home has already passed this call on. That happens only once. */
  readonly isPassedOn?: boolean
}

export interface HomeAnswer<Result = unknown> {
  readonly result: Result
  readonly cells: readonly Buffer[]
  /** The keys whose cells did not fit into the answer. */
  readonly left: readonly Buffer[]
  /** The last epoch at which the replicas of any of the keys changed, by the home's map. */
  readonly version: number
  /** The sender's map is too old (`version` is above its `epoch`), so the call did nothing. */
  readonly isMapOld?: boolean
}

const METHODS: ReadonlySet<unknown> = new Set([undefined, 'serial', 'transaction', 'resp'])

/** @throws CassioError CASSIO_INVALID. */
export function parseHomeCall(params: unknown): HomeCall {
  const { plain, keys, wantsCells, epoch, method } = fieldsOf<HomeCall>(params)
  const isValid =
    isListOf(plain, (cell) => isCell(cell) && !isSerial(cell as Buffer, 0)) &&
    isListOf(keys, isKey) &&
    typeof wantsCells === 'boolean' &&
    Number.isSafeInteger(epoch) &&
    METHODS.has(method)
  if (isValid) return params as HomeCall
  throw new CassioError('CASSIO_INVALID', 'the call to the home is malformed')
}

/** @throws CassioError CASSIO_PROTOCOL, with an unknown outcome. */
export function parseHomeAnswer(answer: unknown): HomeAnswer {
  const { cells, left, version } = fieldsOf<HomeAnswer>(answer)
  if (isListOf(cells, isCell) && isListOf(left, isKey) && Number.isSafeInteger(version)) {
    return answer as HomeAnswer
  }
  throw new CassioError('CASSIO_PROTOCOL', "the home's answer is malformed", { applied: 'unknown' })
}

/** Returns the keys that a forwarded call has changed, if its answer names them. */
export function changedIn(result: unknown): readonly Buffer[] {
  const { changed } = fieldsOf<{ readonly changed: unknown }>(result)
  return Array.isArray(changed) ? changed.filter(isKey) : []
}
