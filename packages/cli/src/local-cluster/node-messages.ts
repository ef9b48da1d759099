import type { WireError } from '@cassiopeia/protocol'

/** Messages that a `cassio node` process sends to its parent over the IPC channel. */
export type NodeMessage =
  | {
      readonly type: 'listening'
      readonly nodeId: string
      readonly address: string
      /** Present if the node has less memory than it needs. */
      readonly memoryProblem?: string
    }
  | { readonly type: 'formed'; readonly clusterId: string; readonly epoch: number }
  /** The cluster has removed the node, and the node exits. */
  | { readonly type: 'left'; readonly reason: string }
  /** The node ends because of an error. */
  | { readonly type: 'failed'; readonly error: WireError }

/**
 * Tells a node to outlive its parent. Without this message the node stops when the IPC channel
 * closes, so that a parent that is killed leaves no nodes behind.
 */
export type StarterMessage = { readonly type: 'stay' }

const NODE_MESSAGE_TYPES: readonly unknown[] = ['listening', 'formed', 'left', 'failed']

export function isNodeMessage(message: unknown): message is NodeMessage {
  const type = (message as Partial<NodeMessage> | null)?.type
  return NODE_MESSAGE_TYPES.includes(type)
}

export function isStay(message: unknown): message is StarterMessage {
  return (message as Partial<StarterMessage> | null)?.type === 'stay'
}
