/**
 * What client, server and storage share. Pure: bytes in, bytes out.
 *
 * - Stored data: `cell`, `stamp`, `value`, and `serial-record` for what atomic operations add.
 * - Messages: `frame` and `messages` for the hot ones, `control` and the `*-calls` for all others,
 *   with `message-pack` to encode and check them. `handshake` and `auth` prove a shared secret.
 * - Common rules: `errors`, `consistency-level`, `replica-quorum`, and `cluster-map`, which says
 *   which node holds which partition.
 */

export type {
  AccessAnswer,
  AccessEdit,
  AccessMethod,
  AuditEntry,
  ClientProtocol,
  GivenPassword,
  LoginMethod,
  TokenAnswer,
  TokenParams,
  UserInfo,
  UserRule,
  UsersAnswer,
  Whoami,
} from './access/access-calls'
export { EDIT_ID_BYTES, type EditId } from './access/access-calls'
export { isInCidr, parseCidr } from './access/cidr'
export {
  CATEGORIES,
  type Category,
  type ClusterAccess,
  GRANT_KINDS,
  type Grant,
  type GrantKind,
  isPrivilege,
  isUserName,
  NO_USERS,
  PREFIX_GRANTS,
  PRIVILEGES,
  type Privilege,
  ROOT_USER,
  storedAccess,
  type TlsRequirement,
  type User,
} from './access/cluster-access'
export {
  hashPasswordSync,
  PASSWORD_HASH_BYTES,
  passwordDigest,
  passwordSalt,
  SCRYPT_COST,
} from './access/password'
export { type Ability, type PermissionList, Permissions } from './access/permissions'
export { beginsWith, PrefixSet } from './access/prefix-set'
export {
  type Caveat,
  endOfToken,
  expiryOfTokenId,
  issueToken,
  isTokenId,
  isTokenOf,
  narrowToken,
  readToken,
  TOKEN_LENGTH_MAX,
  TOKEN_LIFE_MS_MAX,
  TOKEN_PREFIX,
  TOKEN_RANDOM_BYTES,
  type Token,
  type TokenLimits,
  tokenKey,
} from './access/token'
export { formatAddress, type HostPort, isLoopbackHost, parseAddress } from './address'
export { AnswerTime } from './answer-time'
export { NONCE_BYTES, proofMatches, proveSecret, secretMatches } from './auth'
export {
  copyBytes,
  readUint16,
  readUint32,
  readUint48,
  writeUint16,
  writeUint32,
  writeUint48,
} from './bytes'
export {
  ABSOLUTE_EXPIRY_FLAG,
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  CellFlag,
  cellBytes,
  cellExpiryMs,
  cellFault,
  cellFlags,
  cellKey,
  cellKeyLength,
  cellKind,
  cellRecordBytes,
  cellSize,
  cellValue,
  cellWithoutValue,
  compareKeyOf,
  DATA_TYPE_BYTES_MAX,
  EXPIRY_MS_MAX,
  expiredTombstone,
  isExpired,
  isLocked,
  isTombstone,
  KEY_BYTES_MAX,
  reconcile,
  setCellExpiryMs,
  setCellFlags,
  setCellRecordBytes,
  setCellSize,
  VALUE_BYTES_DEFAULT,
  VALUE_BYTES_MAX,
  ValueKind,
  valueBytesMax,
  withoutDataTypes,
  writeCell,
  writeCellParts,
} from './cell'
export { crc32, crc32Combined, crc32InScript, sha1Of, sha256Hex } from './checksum'
export {
  type ClusterMap,
  type ClusterMember,
  decodeClusterMap,
  decodeMapChange,
  encodeClusterMap,
  encodeMapChange,
  encodeMapForClients,
  type FoundingMap,
  type MapChange,
  type MapGoal,
  type MemberPhase,
  type RemovedMember,
  type ReplicaRow,
  type RowMove,
  unchangedMap,
} from './cluster-map'
export { deflateBlock, inflateBlock } from './compression'
export {
  atLeastQuorum,
  CONSISTENCY_LEVELS,
  type ConsistencyCode,
  ConsistencyLevel,
  consistencyName,
  isBelowQuorum,
  isConsistencyCode,
  parseConsistencyLevel,
  quorum,
  requiredReplicas,
} from './consistency-level'
export {
  Call,
  type ControlMethod,
  decodeCall,
  decodeFault,
  decodeGoodbye,
  decodeResult,
  type ExplainParams,
  type Explanation,
  encodeCall,
  encodeFault,
  encodeResult,
  type HintStatus,
  type KeyBounds,
  type MemberStatus,
  type NodeLoad,
  type NodeStatus,
  type PackedPage,
  type PackedScanPage,
  type PageParams,
  type PageResult,
  type PurgeState,
  type RepairParams,
  type RepairProgress,
  type RepairStatus,
  type ReplicaVote,
  Reply,
  type ScanCursor,
  type ScanPage,
  type ScanParams,
  type TouchParams,
  type TouchResult,
  type VerifiedState,
  type VoteParams,
  type VoteResult,
} from './control'
export { addToCounter, type CounterTerms } from './counter'
export { type DurationUnit, formatDuration, parseDuration, UNIT_MS } from './duration'
export {
  CassioError,
  ERROR_CODES,
  type ErrorCode,
  type ErrorDetails,
  errorFromWire,
  errorToWire,
  isErrorCode,
  type NodeCause,
  type WireError,
} from './errors'
export {
  FRAME_HEADER_BYTES,
  FrameMemory,
  FrameReader,
  FrameWriter,
  MESSAGE_HEADER_BYTES,
  type MessageSink,
  PREAMBLE,
} from './frame'
export {
  hasEmptyTag,
  hasGivenStamp,
  isSameByStamp,
  stampJustAfter,
  tagByContent,
} from './given-stamp'
export { AcceptorHandshake, DiallerHandshake } from './handshake'
export { FILE_KEY_PREFIX, HIDDEN_KEYS, LEASE_KEY_PREFIX, wantsHiddenKeys } from './hidden-keys'
export {
  isBrowserToken,
  isHttpToken,
  makeBrowserToken,
  makeToken,
  type Rights,
  rightsOf,
  secretName,
} from './http-token'
export { invariant, onBrokenInvariant } from './invariant'
export { exactNumber, InexactNumberError, readJson, writeJson } from './json-text'
export { keyHash } from './key-hash'
export { isWithin, type KeySpan, spanOf } from './key-span'
export {
  LEASE_CALL_MS_MAX,
  LEASE_KEYS_MAX,
  LEASE_NAME_BYTES_MAX,
  LEASE_TTL_MS,
  LEASE_WRITES_MAX,
  type LeaseMethod,
  type LeaseRunParams,
  type LeasesAnswer,
  type LeasesParams,
  type LeaseTakeAnswer,
  type LeaseTakeParams,
  type LeaseWriteAnswer,
  type LeaseWriteParams,
  type ListedLease,
  leaseNameFault,
} from './lease-calls'
export {
  editLine,
  isLine,
  keptForMs,
  type Line,
  type LineEdit,
  type LineEntry,
  withEntry,
  withOnly,
} from './lock-line'
export type {
  JoinParams,
  MapNews,
  MemberRole,
  MembersAnswer,
  MembersParams,
  MembersPlan,
  MembersRequest,
  MoveFences,
  MoveFencesParams,
  MoveProgress,
  MoveReport,
  PlannedMember,
} from './members'
export {
  DEPTH_MAX,
  ELEMENTS_MAX,
  messagePackFault,
  pack,
  unpack,
} from './message-pack'
export {
  type Challenge,
  Found,
  FRAME_OVERHEAD_BYTES,
  HANDSHAKE_FRAME_BYTES,
  type Hello,
  isRefusal,
  type LoginClaim,
  MessageType,
  NotFound,
  Pong,
  PROTOCOL_VERSION,
  type Proof,
  ReadMode,
  ReplicaAnswer,
  ReplicaOutcome,
  ReplicaRequest,
  Request,
  type Welcome,
  WRITTEN_SUPERSEDED,
  WriteMode,
  Written,
} from './messages'
export {
  base64,
  keyNotation,
  plainNotation,
  readBase64,
  readKeyNotation,
  readValueNotation,
  short,
  valueNotation,
} from './notation'
export { type OptionRow, type OptionTable, parseOptionTable, wrongOptions } from './option-table'
export { CellPacker, packedCellsFault, packedSize, unpackCells } from './packed-cells'
export { unpackForJson } from './packed-elsewhere'
export { plainForm } from './plain-form'
export { type Problem, type ProblemKind, readProblems } from './problem'
export { recognizeCopies } from './recognize-copies'
export { RemoteClock } from './remote-clock'
export type {
  KeyPromise,
  RepairApplied,
  RepairApply,
  RepairBegin,
  RepairBegun,
  RepairCells,
  RepairCommit,
  RepairDigested,
  RepairDigests,
  RepairFetch,
  RepairLeaves,
  RepairList,
  RepairListed,
  RepairMark,
  RepairMethod,
  RepairPrepare,
  RepairPrepared,
  RepairPromise,
  RepairPromised,
  RepairPromises,
  RepairSummed,
  RepairSums,
} from './repair-calls'
export { nameOfRepeat, nameRepeat } from './repeated-write'
export {
  type ReplicaGroup,
  ReplicaQuorum,
  ROW_HOLDERS_MAX,
  type RowQuorum,
  replicaBits,
  rowQuorum,
} from './replica-quorum'
export { spaceBetween, spaceIn } from './secret-space'
export * from './serial-calls'
export * from './serial-record'
export { checkSizes, keyLengthError, sizeFault, valueLengthError } from './sizes'
export type * from './sql-calls'
export * from './sql-wire'
export {
  compareStamps,
  formatStamp,
  nodeTag,
  parseStamp,
  STAMP_BYTES,
  STAMP_COUNTER_MAX,
  STAMP_MS_MAX,
  STAMP_TAG_BYTES,
  stampCounter,
  stampMs,
  writeStamp,
} from './stamp'
export {
  DataType,
  GROUPS_VERSION,
  groupsIn,
  ITEMS_COUNT_AT,
  ITEMS_HEADER_BYTES,
  ITEMS_TYPE_AT,
  ITEMS_VERSION,
  ITEMS_WIDTH_AT,
  itemsFault,
  itemsWidthFor,
  STREAM_GROUPS_AT,
  StoredItems,
} from './stored-items'
export { type PlainConnections, readTlsStatus, type TlsStatus } from './tls-status'
export type {
  ClusterTraffic,
  HotKey,
  HotKeysReport,
  MemberTraffic,
  NodeTraffic,
  Percentiles,
} from './traffic'
export { decodeValue, type EncodedValue, encodeText, encodeValue } from './value'
export { allocateValue } from './value-memory'
export { VOTE_BYTES, votesAgree, writeVote } from './vote'
export type { HurryParams, PrefixesFilter } from './watch-calls'
export {
  ChangeMark,
  type ChangesAnswer,
  type ChangesCursor,
  type ChangesParams,
  type ExpiryFilter,
  heldAtLeastMs,
  ROUND_BYTES,
  type WatchAnswer,
  type WatchFilter,
  type WatchParams,
} from './watch-calls'
