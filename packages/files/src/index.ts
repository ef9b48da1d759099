/**
 * Files of any size, stored in the keys of a cluster. Nodes and clients share this code, each with
 * its own `FileStore`. Start reading at `files.ts`, which lists the parts.
 */

export {
  type CopyRecord,
  decodeCopy,
  encodeCopy,
  isCopyOf,
  isInBucket,
  OBJECT_CHUNKS,
  objectOf,
} from './bucket/copy-record'
export { linkFile } from './bucket/link-file'
export type { StoredFile } from './commit'
export {
  aliasKey,
  CHUNK_KEYS,
  type ChunkName,
  COPIES_PREFIX,
  COPY_ID_BYTES,
  chunkKey,
  copyKey,
  FILES_PREFIX,
  type FileName,
  fileKey,
  ID_BYTES,
  isFileContent,
  listKey,
  readChunkKey,
  readFileName,
  readUploadId,
  retiredKey,
} from './file-keys'
export { FileReader, isDamagedFile } from './file-reader'
export type {
  Decide,
  FileStore,
  FoundRecord,
  ReadScope,
  RecordChange,
  RemovalReceipt,
} from './file-store'
export { checkAnnounced, FileWriter } from './file-writer'
export { checkTerms, Files, type FoundFile, type SweepResult } from './files'
export { HashListReader } from './hash-lists'
export { matches, sha256Of } from './hashes'
export { CHUNK_BYTES_MAX, chunkBytesFor, chunksOf, fileBytesMax } from './layout'
export { decodeFile, encodeFile, type FileRecord, type UploadRecord } from './records'
export { areReplicasFull, withRetries } from './retries'
export type { UploadTerms } from './uploads'
