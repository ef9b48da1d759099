/**
 * A machine has one SQL view, in lane 0. The other lanes have a `SqlForwarder`, which calls the
 * `SqlRelay` of lane 0. Lane 0 checks and audits each request, with the caller's permissions.
 *
 * All subscriptions of a lane share one feed, as those of an SDK client do. If a poll of the feed
 * fails, events may be lost, so all its subscriptions end.
 */

import type { ForwardedLogin } from '@cassiopeia/kv'
import type { SqlChangesParams, SqlFeedTarget, WireError } from '@cassiopeia/protocol'
import type { SqlRequest } from './node-view'
import type { Resumable } from './resumable'
import type { Encoded, RequestMethod, SubscribeMethod } from './thread/messages'

/** A call lasts this much longer than its request, so that lane 0 can report a timeout's cause. */
export const CALL_GRACE_MS = 500

export interface ForwardedRequest extends Pick<SqlRequest, 'params' | 'form' | 'what'> {
  readonly login: ForwardedLogin
}

type Target = Required<SqlFeedTarget>

export type LaneCall =
  | ({ readonly do: 'ask'; readonly method: RequestMethod } & ForwardedRequest & Target)
  | ({ readonly do: 'follow'; readonly method: SubscribeMethod } & ForwardedRequest & Target)
  /** The permissions of a subscriber, or of a request in progress, have changed. */
  | ({ readonly do: 'recheck'; readonly login: ForwardedLogin } & Target)
  | ({ readonly do: 'unfollow' } & SqlFeedTarget)
  | ({ readonly do: 'poll' } & SqlChangesParams)
  | { readonly do: 'remember'; readonly id: string; readonly known: Resumable }
  | { readonly do: 'recall'; readonly id: string }
  | { readonly do: 'continue'; readonly rest: string }

/** An error of the request is a reply. So a call that fails always leaves the outcome unknown. */
export interface Reply<Answer = unknown> {
  readonly answer?: Answer
  readonly error?: WireError
  /** A result, or the events of a poll. For HTTP they may be larger than a frame. */
  readonly parts?: Encoded
  /** Names further parts, for the call 'continue'. */
  readonly rest?: string
}

export interface PollAnswer {
  readonly events: readonly (readonly [subscription: number, partCount: number | WireError])[]
  readonly staleMs: number
}
