import type { NodeOptions } from '@cassiopeia/server'
import type { NodeMessage } from '../local-cluster/node-messages'

/** The first message to a lane. It has the secrets too, since a pipe can be read only once. */
export interface LaneStart {
  readonly type: 'start'
  readonly options: NodeOptions
  readonly logLevel: string
  readonly heartbeatMs: number
}

/** A lane answers 'offer' and 'socket' with 'ready', unless it has stopped listening. */
export type ToLane = LaneStart | { readonly type: 'offer' | 'socket' }

export type FromLane =
  | NodeMessage
  /** The address on which the lane listens. It may advertise another. */
  | { readonly type: 'bound'; readonly address: string }
  | { readonly type: 'ready' }
  | { readonly type: 'heartbeat' }
  /** A connection that the supervisor had passed has ended. */
  | { readonly type: 'closed' }
