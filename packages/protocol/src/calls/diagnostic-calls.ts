/**
 * The calls `log-level` and `profile`. Each concerns only the node that receives it, so both work
 * whatever version the other nodes run, and before the cluster has formed.
 */

/** The call `log-level`. Without `level` it only reports the current level. */
export interface LogLevelParams {
  /** 'reset' returns to the level with which the node was started. */
  readonly level?: 'debug' | 'info' | 'warn' | 'error' | 'reset' | undefined
  /** How long the level lasts, in milliseconds. 1 s to 24 h; default 10 minutes. */
  readonly durationMs?: number | undefined
}

/** The level of a node's log. */
export interface LogLevelAnswer {
  /** The lowest level that is logged now. */
  readonly level: string
  /** The level with which the node was started. */
  readonly usual: string
  /** Milliseconds until the node returns to `usual`; null if the level was not changed. */
  readonly leftMs: number | null
  /** If a lane has answered: the addresses of its machine's lanes. Each has a level of its own. */
  readonly lanes?: readonly string[]
}

/**
 * The call `profile`. The caller sends 'start', and then 'read' repeatedly. While the node is
 * sampling, a 'read' only tells it that the caller is still waiting. Afterwards a 'read' returns a
 * page of the result. Finally the caller sends 'end', which may also cut the sampling short.
 */
export type ProfileParams =
  | { readonly do: 'start'; readonly durationMs: number }
  | { readonly do: 'read'; readonly id: string; readonly offset: number }
  | { readonly do: 'end'; readonly id: string }

/** The answer to 'start'. */
export interface ProfileBegun {
  readonly id: string
}

/** The answer to 'read': the time that the sampling still takes, or bytes from `offset` on. */
export type ProfilePage =
  | { readonly leftMs: number }
  | { readonly bytes: Buffer; readonly totalBytes: number }
