import { CassioClient } from '@cassiopeia/client'

/** Returns a client's calls for Cassiopeia's own tools: see `control.ts` in the client. */
export const controlOf: typeof CassioClient.controlOf = CassioClient.controlOf

export type Control = ReturnType<typeof controlOf>

/** A time on the nodes' clocks: see `fixed-deadline.ts` in the client. */
export type FixedDeadline = ReturnType<Control['fixDeadline']>
