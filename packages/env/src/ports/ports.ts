import type { AwsCredentialChain } from './aws-credentials'
import type { Clock } from './clock'
import type { Disk } from './disk'
import type { HttpClient } from './http-client'
import type { Logger } from './logger'
import type { Network } from './network'
import type { Profiler } from './profiler'
import type { Random } from './random'
import type { Timers } from './timers'
import type { Tuning } from './tuning'
import type { Usage } from './usage'
import type { UserFiles } from './user-files'
import type { Workers } from './workers'

/** All that a node or client may use outside its own memory. Each port is real or simulated. */
export interface Ports {
  readonly clock: Clock
  readonly timers: Timers
  readonly random: Random
  readonly disk: Disk
  readonly network: Network
  readonly workers: Workers
  readonly logger: Logger
  /** Sends requests to other programs, such as an S3 server. The SDK's ports do not have it. */
  readonly http?: HttpClient
  /** The environment variables, which name the S3 server and its credentials. */
  readonly variables?: Readonly<Record<string, string | undefined>>
  /** Finds credentials for S3 where the environment variables have none. */
  readonly awsCredentials?: AwsCredentialChain
  /** Reads AWS's profile files and CA bundles. */
  readonly userFiles?: UserFiles
  /** Hashes a password off the event loop. If this is absent, hashing blocks the event loop. */
  readonly scrypt?: (
    password: Buffer,
    salt: Buffer,
    bytes: number,
    cost: { readonly N: number; readonly r: number; readonly p: number },
  ) => Promise<Buffer>
  /** Takes CPU profiles. Absent in the SDK and in simulations. */
  readonly profiler?: Profiler
  /** Measures the process for status reports. It is optional. */
  readonly usage?: Usage
  /**
   * Injects rare events: returns whether to take a rare but correct path now, such as a buffer of
   * one byte or a late timer. `site` names the place in the code, most significant word first. Only
   * the simulator has this port; if it is absent, the answer is always no.
   */
  readonly buggify?: (site: string) => boolean
  /** Changes thresholds and switches shortcuts off. Read it with `tuningOf`. */
  readonly tuning?: Tuning | undefined
  /**
   * Calls `listener` when virtual time has stopped, so that the client would wait forever. The
   * error says how to let time pass. Only clients of a simulated cluster have this port.
   * @returns a function that removes the listener.
   */
  readonly onStandstill?: (listener: (error: Error) => void) => () => void
  /** Only nodes and clients of a simulated cluster have this port. */
  readonly skips?: TimeSkips
}

/**
 * A skip moves all wall clocks ahead, and no monotonic clock. So values expire, but no node misses
 * a heartbeat. Locks and leases use this port to tell live holders from dead ones.
 */
export interface TimeSkips {
  /** A wall time in the middle of the last skip; 0 before the first. */
  lastMs(): number
  /** While the clocks are being moved, returns a promise of the end of that step. */
  jumping(): Promise<unknown> | undefined
  /**
   * Awaits `prepare` before each skip, and the function that it returns afterwards.
   * @returns a function that removes the listener.
   */
  listen(prepare: (ms: number) => Promise<() => Promise<unknown>>): () => void
}
