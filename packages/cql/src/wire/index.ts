/**
 * Versions 3 to 5 of Cassandra's native protocol, as a node needs them. The opposite direction is
 * in `../client`, which nodes do not load.
 *
 * - `frame.ts` has the header, and `frame-reader.ts` cuts a stream of bytes into frames.
 * - `segments.ts` wraps the frames of version 5, and `compressed-frames.ts` compresses those of
 *   earlier versions. Both use `codecs.ts`.
 * - `body-reader.ts` and `body-writer.ts` have the protocol's notations, such as `[string]`.
 * - `requests.ts` decodes requests.
 * - `responses.ts` encodes responses and events, with the column types of `metadata.ts`.
 * - `class-names.ts` names the types that have no id in a frame.
 */
export { CODECS, type Codec } from './codecs'
export * from './compressed-frames'
export { type CqlFrame, CqlOpcode, type CqlVersion, versionError } from './frame'
export { CqlFrameReader, type FrameHandlers, type FrameRefusal } from './frame-reader'
export { ResultMetadata } from './metadata'
export * from './requests'
export * from './responses'
export * from './segments'
