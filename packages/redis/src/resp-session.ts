import type { ClientKeyspace, WaitingClient } from '@cassiopeia/kv'
import type { ConsistencyCode } from '@cassiopeia/protocol'
import type { Reply, ReplyError } from './protocol/reply'
import type { ReplyWriter } from './reply-writer'
import type { ConnectedClient, RespGateway } from './resp-gateway'

/** A client's connection, as commands see it. `RespConnection` implements it. */
export interface RespSession extends ConnectedClient {
  readonly gateway: RespGateway
  readonly writer: ReplyWriter
  /** See `doubts.ts`. */
  readonly doubts: NonNullable<WaitingClient['doubts']>
  readonly auth: {
    logIn(user: string, password: Buffer): Promise<void> | undefined
    readonly checkBlocked: (() => void) | undefined
  }
  readonly isInputEnded: boolean
  /** See `giving-up.ts`. */
  readonly hasGivenUp: boolean
  readonly tlsRefusal: ReplyError | undefined
  transaction: OpenMulti | undefined
  executing: OpenMulti | undefined
  refuseAnonymous(text: string): ReplyError
  reset(): void
  drop(message?: string): void
}

/** The commands between MULTI and EXEC, as other commands see them. `Transaction` implements it. */
export interface OpenMulti {
  readonly isAborted: boolean
  readonly commandCount: number
  readonly sent: ReadonlyMap<Buffer, Promise<number>> | undefined
  scriptsSinceFlush: Set<string> | undefined
  level: ConsistencyCode | undefined
  keyspace: ClientKeyspace
  mayOverlap(session: RespSession): boolean
  run(session: RespSession, watched: ReadonlyMap<string, string>): Promise<Reply>
  abort(): void
  release(): void
}
