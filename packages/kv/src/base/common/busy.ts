const BUSY_REQUESTS = 32

/**
 * Whether a node with this many client requests in flight is busy. Repair and streaming then slow
 * down, so that the requests stay fast.
 */
export function isBusyWith(requests: number): boolean {
  return requests > BUSY_REQUESTS
}
