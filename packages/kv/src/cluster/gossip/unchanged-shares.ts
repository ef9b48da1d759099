import type { KeyspaceBytes } from '@cassiopeia/protocol'
import type { EndpointState } from './endpoint-state'

/** A marker that a node gossips instead of its keyspace sizes if they have not changed. */
const UNCHANGED: KeyspaceBytes = '='
/** The sizes are left out of at most this many states in a row, in case a heartbeat was lost. */
const OMISSIONS_MAX = 11

/**
 * Leaves a node's shares (its keyspace sizes: the bytes that it holds of each keyspace) out of its
 * heartbeats while they do not change. If many keyspaces have quotas, the shares are most of a
 * heartbeat. Use this only for states that go to all peers, so that every peer has them. Pure.
 */
export class UnchangedShares {
  private sent: KeyspaceBytes | undefined
  private omissions = 0

  omitFrom(state: EndpointState): EndpointState {
    const { keyspaces } = state.load
    const isKnown = keyspaces !== undefined && keyspaces === this.sent
    this.sent = keyspaces
    this.omissions = isKnown && this.omissions < OMISSIONS_MAX ? this.omissions + 1 : 0
    return this.omissions === 0 ? state : withShares(state, UNCHANGED)
  }

  /** Call this when a state is sent to only some peers. */
  forget(): void {
    this.sent = undefined
  }
}

/** Undoes `UnchangedShares.omitFrom`. @param known The sender's previous state. */
export function withKnownShares(state: EndpointState, known?: EndpointState): EndpointState {
  if (state.load.keyspaces !== UNCHANGED) return state
  return withShares(state, known?.load.keyspaces ?? '')
}

function withShares(state: EndpointState, keyspaces: KeyspaceBytes): EndpointState {
  return { ...state, load: { ...state.load, keyspaces } }
}
