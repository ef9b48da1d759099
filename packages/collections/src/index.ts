/**
 * Lists, hashes, sets, sorted sets and streams: their stored forms, and the Redis commands on them.
 * Nodes run the commands; backups and imports read and write the same forms. The code does no I/O.
 *
 * A collection has one of two forms. A small collection is a single value: an array of byte
 * strings, called items. A large collection keeps its elements in cells under hidden keys, and the
 * key that the user sees holds only a header.
 *
 * - The files of this folder implement small collections.
 * - `large/` implements large collections.
 * - `header/` has the format of a large collection's header, which lists its latest changes.
 * - `any-form/` has the operations that accept both forms, and converts between the forms.
 */
export * from './any-form/encoding'
export { formOf } from './any-form/forms'
export { type Combination, CombinedSets } from './any-form/set-algebra'
export * as sortedSetAlgebra from './any-form/sorted-set-algebra'
export { readSortSource, type SortSource, sorted, sortSourceOf } from './any-form/sorting'
export { type BitFieldStep, type BitFieldType, bitfield, type Overflow } from './bit-field'
export * as bitmap from './bitmap'
export type { Change } from './change'
export { factsOf, lagOf, type StreamFacts, UNKNOWN } from './group-progress'
export * as smallHash from './hash'
export * from './header/change-list'
export * from './header/generation'
export * from './header/header'
export * from './header/sorted-names'
export { wrongType } from './items'
export * from './large/collection'
export * from './large/collection-form'
export * as largeHash from './large/hash'
export * as largeList from './large/list'
export { scanMembers } from './large/member-pages'
export { ReadLimit } from './large/read-limit'
export * as largeSet from './large/set'
export { isMember, removeMembers } from './large/set'
export { LargeSortedSet } from './large/sorted-set/large-sorted-set'
export { pause, runSteps } from './large/steps'
export { LargeStream } from './large/stream'
export { StringsReply, unpacked } from './large/strings-reply'
export type { Side } from './list'
export * as smallList from './list'
export { LongDouble } from './long-double'
export { seededUnit, seedOnce, type Unit } from './picks'
export type { ScanPage, ScanRequest } from './scan-items'
export type { ScoredMember } from './scored-items'
export * as smallSet from './set'
export { type Present, type SortedMembers, sortedMembersOf } from './sorted-members'
export * as smallSortedSet from './sorted-set'
export type { LexRange, ScoreRange } from './sorted-set-ranges'
export * as sortedSetRanges from './sorted-set-ranges'
export * from './stored-form'
export { type StreamValue, streamIn } from './stored-stream'
export type { Trim, WantedId } from './stream'
export * as smallStream from './stream'
export * from './stream-groups'
export * from './stream-id'
export type { Group, Stream, StreamEntry } from './stream-port'
