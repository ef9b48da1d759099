import type { TlsFault } from '@cassiopeia/env'
import type { ClusterAccess } from '@cassiopeia/protocol'

/** What a run records. All times are the simulation's, except those named `wallMs`. */

export const USERS = ['ann', 'bob', 'cy'] as const
/** A user that no edit changes. It may write the keys with its name as their prefix. */
export const STEADY = 'steady'
/** Begins the names of the roles that two administrators create at the same time. */
export const TWIN = 'twin'
/** The prefixes of all keys and grants. One lies within another. */
export const PREFIXES = ['a/', 'a/x/', 'b/', 'c/'] as const
export const KINDS = ['read', 'write', 'write-only'] as const

export const DAY_MS = 86_400_000

/** What a password or token shares with the tokens that are narrowed from it. */
export interface Validity {
  /** The epoch of an acknowledged removal or revocation. */
  endedEpoch: number
  /** The epoch of an acknowledged new password. Open connections outlive it. */
  replacedEpoch: number
}

export interface Credential {
  readonly kind: 'secret' | 'password' | 'token'
  readonly user: string
  readonly text: string
  readonly validity: Validity
  /** The restrictions of a token. */
  readonly isReadOnly?: boolean
  readonly prefixes?: readonly string[]
  readonly expiresWallMs?: number
}

/** One SDK client, from its creation to its end. */
export interface Session {
  readonly machine: string
  readonly credential: Credential
  readonly beginMs: number
  /** The only node that it can reach. */
  readonly pinned?: string | undefined
  /** It affects all handshakes of the client. */
  readonly fault?: TlsFault | undefined
  readonly isPlain?: boolean
}

/** A request, or one key that a scan or a watch has shown. */
export interface Request {
  readonly session: Session
  readonly verb:
    | 'get'
    | 'set'
    | 'increment'
    | 'scan'
    | 'users'
    | 'scanned'
    | 'watched'
    | 'select'
    | 'insert'
  readonly key: string
  readonly beginMs: number
  readonly endMs: number
  /** 'ok', or the code of the error. */
  readonly outcome: string
}

/** A change that the administrator has asked for. */
export interface Edit {
  readonly name: string
  /** Which facts (see `factsOf`) it makes true or false. */
  readonly wants: ReadonlyMap<string, boolean>
  readonly beginMs: number
  /** Absent if the call has failed. */
  readonly answer?: { epoch: number; pending: readonly string[]; atMs: number } | undefined
}

export interface AccessHistory {
  readonly maps: Map<number, { access: ClusterAccess; members: string[]; firstMs: number }>
  /** By address: from when on the node has used which map. While it is down, it has none. */
  readonly epochs: Map<string, { fromMs: number; epoch: number | undefined }[]>
  readonly edits: Edit[]
  readonly requests: Request[]
  /** The right time: the wall clocks have jumped together by this much at these times. */
  readonly jumps: { atMs: number; byMs: number }[]
  readonly startWallMs: number
  /** Each begins with the name of its rule. */
  readonly violations: string[]
  /** How often each fault, edit and outcome has occurred. */
  readonly counts: Map<string, number>
}

export function count({ counts }: AccessHistory, what: string): void {
  counts.set(what, (counts.get(what) ?? 0) + 1)
}

export function wallMsAt({ startWallMs, jumps }: AccessHistory, timeMs: number): number {
  const passed = jumps.filter(({ atMs }) => atMs <= timeMs)
  return passed.reduce((sum, { byMs }) => sum + byMs, startWallMs + timeMs)
}

/**
 * Lists a map's content as texts, such as 'ann exists', 'ann enabled' and 'ann write a/'. A grant
 * for all keyspaces is 'ann * write a/'.
 */
export function factsOf({ users, tls }: ClusterAccess): Set<string> {
  const facts = users.flatMap(({ name, isEnabled, grants, withheld }) => [
    `${name} exists`,
    ...(isEnabled ? [`${name} enabled`] : []),
    ...grants.map(
      ({ kind, prefix, keyspaceId }) => `${name}${keyspaceId ? ' *' : ''} ${kind} ${prefix}`,
    ),
    ...withheld.map((category) => `${name} withholds ${category}`),
  ])
  return new Set(tls === 'required' ? [...facts, 'tls required'] : facts)
}
