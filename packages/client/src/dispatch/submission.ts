import type { DeadlineLimit } from '../connection/fixed-deadline'
import type { PoolNode } from '../connection/pool-node'
import type { Body } from '../connection/request'
import type { AnswerShape } from './answers'
import type { Binding } from './operation'
import type { Hold } from './order/places'

/** One call, as the API submits it. */
export interface Submission {
  readonly body: Body
  /** The key's hash, or `ANY_NODE`. */
  readonly hash: number
  /** The code of the consistency level. */
  readonly level: number
  readonly shape: AnswerShape
  readonly timeoutMs: number
  readonly signal: AbortSignal | undefined
  readonly target: PoolNode | undefined
  readonly binding?: Binding
  /** Caps the deadline of each attempt. It is called when the attempt is sent. */
  readonly limit?: DeadlineLimit
  readonly hold?: Hold | undefined
}
