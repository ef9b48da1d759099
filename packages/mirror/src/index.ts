/**
 * A mirror is a local copy of all keys with a prefix, which keeps itself current by watching and
 * scanning. Nodes, clients and agents all use this package, each with its own source of data.
 *
 * - `ports` defines the source that a mirror reads, and the sink that receives its changes.
 * - `mirror-core` decides what the copy contains and how fresh it is. `entries` tracks the keys and
 *   their stamps, but no values.
 * - `mirror-driver` does the core's I/O: it watches, scans, reads and retries. A caller with its
 *   own sink, such as a SQL view, needs only the driver.
 * - `mirror-store` is the sink that keeps values in memory. `change-reader` reads its changes.
 * - `mirror` combines driver, store and an optional file. `mirror-file` has the file's format, and
 *   `mirror-saver` decides when to write the file.
 * - `present-stream` serves a mirror as the response to `GET /v1/watch?values=present`.
 *   `stream-source` feeds another mirror from such a response, which `stream-decoder` parses.
 */
export type { ChangeReader, MirrorChange } from './change-reader'
export { DataAge } from './data-age'
export { MIRROR_DEFAULTS, Mirror, type MirrorOptions } from './mirror'
export { type DriverOptions, MirrorDriver } from './mirror-driver'
export {
  keyOfName,
  type MirrorPorts,
  type MirrorSink,
  type MirrorSource,
  type MirrorState,
  nameOfKey,
  type Removal,
  type SourceEvent,
  type SourceReads,
  type SourceWatch,
} from './ports'
export { type PresentOptions, presentStream } from './present-stream'
export { type StreamSourceOptions, streamSource } from './stream-source'
