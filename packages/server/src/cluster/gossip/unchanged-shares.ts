import type { KeyspaceBytes } from '@cassiopeia/protocol'
import type { EndpointState } from './endpoint-state'

/** Stands for the shares in the sender's previous state. */
const UNCHANGED: KeyspaceBytes = '='
/** The shares are left out of at most this many states in a row, in case a heartbeat was dropped. */
const OMISSIONS_MAX = 11

/**
 * Leaves a node's shares of keyspaces out of its heartbeats while they do not change. With many
 * quotas they are most of a heartbeat. Only for states that go to all peers. Pure.
 */
export class UnchangedShares {
  private sent: KeyspaceBytes | undefined
  private omissions = 0

  /** Returns the state to send. */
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
