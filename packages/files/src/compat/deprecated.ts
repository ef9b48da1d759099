/** Former names of this package's exports. */

export type {
  /** @deprecated Use `ReadScope`. */
  ReadScope as Asked,
} from '../file-store'
export type {
  /** @deprecated Use `SweepResult`. */
  SweepResult as Sweep,
} from '../files'
export {
  /** @deprecated Use `areReplicasFull`. */
  areReplicasFull as isDiskFull,
} from '../retries'
