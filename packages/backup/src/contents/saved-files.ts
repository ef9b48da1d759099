import { decodeFile, ID_BYTES } from '@cassiopeia/files'
import { cellKey, cellValue, colocatedKey, FILE_KEY_PREFIX } from '@cassiopeia/protocol'
import type { SavedFile } from './contents'

/**
 * Joins the record of each stored file with the other cells of the upload that stored it. The cells
 * of an unfinished upload, or of a deleted file, have no record and are dropped.
 * @see docs/internals/formats/files.md
 */

/** The offset of the letter that tells a key's kind. A file's hash or an upload id follows. */
const LETTER_AT = FILE_KEY_PREFIX.length
const UPLOAD_END = LETTER_AT + 1 + ID_BYTES
const FILE_RECORD = 'f'.charCodeAt(0)
const HASH_LIST = 'l'.charCodeAt(0)
const BUCKET_COPY = 'b'.charCodeAt(0)
const AFTER_ALL_LETTERS = Buffer.of(0xff)

/**
 * Returns a key that sorts a file's cell by its upload, with the file's record last. Undefined for
 * other cells: chunks, partial chunks, upload records, SHA-1s, and retired bucket copies.
 */
export function orderOfFileCell(cells: Buffer, at: number): Buffer | undefined {
  const key = cellKey(cells, at)
  const letter = key[LETTER_AT]
  const rest = key.subarray(LETTER_AT)
  if (letter === FILE_RECORD) {
    const { upload } = decodeFile(cellValue(cells, at))
    return upload.length === 0 ? key : orderIn(upload, AFTER_ALL_LETTERS, rest)
  }
  const isNeeded = letter === BUCKET_COPY ? key.length === UPLOAD_END : letter === HASH_LIST
  return isNeeded && key.length >= UPLOAD_END ? orderIn(uploadIn(key), rest) : undefined
}

/** Assembles files from cells, which must be added in the order of `orderOfFileCell`. */
export class UploadJoin {
  private upload: Buffer | undefined
  private lists: Buffer[] = []
  private copy: Buffer | undefined

  /** @returns the assembled file if `cell` is a file's record, and otherwise undefined. */
  add(cell: Buffer): SavedFile | undefined {
    const [key, value] = [cellKey(cell, 0), cellValue(cell, 0)]
    const record = key[LETTER_AT] === FILE_RECORD ? decodeFile(value) : undefined
    const upload = record?.upload ?? uploadIn(key)
    if (this.upload?.equals(upload) !== true) {
      this.upload = upload
      this.lists = []
      this.copy = undefined
    }
    if (record !== undefined) {
      return { sha256: key.subarray(LETTER_AT + 1), record, lists: this.lists, copy: this.copy }
    }
    if (key[LETTER_AT] === HASH_LIST) this.lists.push(value)
    else this.copy = value
    return undefined
  }
}

function uploadIn(key: Buffer): Buffer {
  return key.subarray(LETTER_AT + 1, UPLOAD_END)
}

/** Builds a sort key whose partition depends only on the upload, so its cells sort together. */
function orderIn(upload: Buffer, ...rest: Buffer[]): Buffer {
  return colocatedKey(upload.readUInt32BE(ID_BYTES - 4), Buffer.concat([upload, ...rest]))
}
