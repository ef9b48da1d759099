/**
 * Handles for hashes, lists, sets and sorted sets. A handle keeps no data: each of its calls is one
 * Redis command, which a node runs. Programs that use no handle do not load this folder.
 */
export { CollectionCalls } from './collection-calls'
export { HashHandle } from './hash-handle'
export { ListHandle } from './list-handle'
export { SetHandle } from './set-handle'
export { SortedSetHandle } from './sorted-set-handle'
