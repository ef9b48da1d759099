import type { NodeLoad } from '@cassiopeia/protocol'

/** A node's description of itself. Other nodes pass it on, but never change it. */
export interface EndpointState {
  readonly id: string
  /** Rises with each start of the node. */
  readonly generation: number
  /** Rises with each heartbeat, within a generation. */
  readonly version: number
  readonly load: NodeLoad
  /** Whether the node accepts no writes from clients. */
  readonly readOnly?: boolean
}

export function isNewer(
  a: { generation: number; version: number },
  b: { generation: number; version: number },
): boolean {
  return a.generation > b.generation || (a.generation === b.generation && a.version > b.version)
}

/** Parses states from another node. Malformed ones are left out. */
export function parseStates(states: unknown): EndpointState[] {
  return Array.isArray(states) ? states.filter(isEndpointState) : []
}

function isEndpointState(state: Partial<EndpointState> | null): boolean {
  return (
    typeof state?.id === 'string' &&
    Number.isSafeInteger(state.generation) &&
    Number.isSafeInteger(state.version) &&
    isLoad(state.load)
  )
}

const LOAD_FIELDS = [
  'keys',
  'cellBytes',
  'memoryBytes',
  'logBytes',
  'requests',
  'hintBytes',
  'unverifiedMs',
] as const

function isLoad(load: Partial<NodeLoad> | undefined): boolean {
  return LOAD_FIELDS.every((field) => Number.isSafeInteger(load?.[field]))
}
