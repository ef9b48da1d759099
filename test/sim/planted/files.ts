import { ClientFileStore } from '../../../packages/client/src/files/client-file-store'
import { FileReader } from '../../../packages/files/src/file-reader'
import { FileWriter } from '../../../packages/files/src/file-writer'
import { Uploads } from '../../../packages/files/src/uploads'
import { BucketReader } from '../../../packages/server/src/services/bucket/bucket-reader'
import { FileMover } from '../../../packages/server/src/services/bucket/file-mover'
import { SharedBucket } from '../../../packages/server/src/services/bucket/shared-bucket'
import type { WorkloadBug } from '../small-workload'
import { around, type PlantedBug, replace } from './planted-bug'

const FOUND_BY = { rig: 'tests', suites: ['test/sim/files'], seedsFactor: 1 } as const

const OF_MOVER = {
  rig: 'tests',
  suites: ['packages/server/test/services/bucket/file-mover'],
} as const

/** Bugs in what stores files. */
export const FILE_BUGS: readonly PlantedBug[] = [
  {
    ...FOUND_BY,
    name: 'the hash of a chunk is not checked',
    plant: () => replace(FileReader, 'isIntact', () => () => true),
  },
  {
    rig: 'tests',
    // Chunks that are late come all the same, unless their node dies in that moment.
    suites: ['packages/files/test/files'],
    name: 'an upload becomes a file before its chunks are stored',
    plant: () => replace(FileWriter, 'settled', () => async () => {}),
  },
  {
    ...FOUND_BY,
    name: 'the chunks of what is deleted stay',
    plant: () => replace(Uploads, 'removeChunks', () => async () => {}),
  },
  {
    ...OF_MOVER,
    name: 'a late mover takes a step that is no longer due',
    plant: () =>
      replace(FileMover, 'isStillDue', (isStillDue) => {
        return function (this: unknown, step, before, now) {
          const isLate = step.kind === 'release' && now.copy === undefined
          if (isLate) now.copy = before.copy
          return isLate || isStillDue.call(this, step, before, now)
        }
      }),
  },
  {
    ...OF_MOVER,
    name: 'an object is not read back',
    plant: () => replace(FileMover, 'readBack', () => async () => {}),
  },
  {
    ...OF_MOVER,
    name: 'a later copy of an upload has the names of the first one',
    plant: () =>
      replace(FileMover, 'recordChanges', (recordChanges) => {
        return function (this: { parts: { store: object } }, upload, step) {
          const store = Object.create(this.parts.store, {
            randomBytes: { value: (length: number) => Buffer.alloc(length) },
          })
          return recordChanges.call({ parts: { ...this.parts, store } }, upload, step)
        }
      }),
  },
  {
    ...OF_MOVER,
    name: 'a restored cluster deletes the objects of the original',
    plant: () =>
      replace(FileMover, 'dispose', (dispose) => {
        return function (this: { parts: object }, copy) {
          return dispose.call({ parts: { ...this.parts, clusterId: copy.clusterId } }, copy)
        }
      }),
  },
  {
    rig: 'tests',
    suites: ['packages/server/test/services/bucket/shared-bucket'],
    name: 'a file moves to a bucket that another member does not have',
    plant: () => replace(SharedBucket, 'require', () => async () => {}),
  },
  {
    ...OF_MOVER,
    name: 'a reader misses a chunk that has just returned',
    plant: () => replace(BucketReader, 'readAgain', () => async () => undefined),
    tests: 'in each scope',
  },
]

export const UPLOAD_BUGS: readonly WorkloadBug[] = [
  {
    name: 'a late delete of a chunk gets a new stamp',
    workload: 'reused ids',
    plant: around(ClientFileStore, 'remove', (_, remove, key) => remove(key)),
  },
]
