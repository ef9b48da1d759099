import { decodeFile, ID_BYTES } from '@cassiopeia/files'
import { cellKey, cellValue, colocatedKey, FILE_KEY_PREFIX } from '@cassiopeia/protocol'
import type { SavedFile } from './contents'

/**
 * Joins the record of each stored file with the other cells of the upload that stored it. The cells
 * of an unfinished upload, or of a deleted file, have no record and are dropped.
 * @see docs/internals/formats/files.md
 */

/** The offset, in a key, of the letter for its kind. A file's hash or an upload id follows. */
const LETTER_AT = FILE_KEY_PREFIX.length
const UPLOAD_END = LETTER_AT + 1 + ID_BYTES
const RECORD = 'f'.charCodeAt(0)
const LIST = 'l'.charCodeAt(0)
const COPY = 'b'.charCodeAt(0)
const AFTER_ALL_LETTERS = Buffer.of(0xff)

/**
 * Returns a key that sorts a file's cell by its upload, with the record last. Undefined for a cell
 * that no file needs: chunks, tails, records of uploads, SHA-1s, and retired copies.
 */
export function orderOfFileCell(cells: Buffer, at: number): Buffer | undefined {
  const key = cellKey(cells, at)
  const letter = key[LETTER_AT]
  const rest = key.subarray(LETTER_AT)
  if (letter === RECORD) {
    const { upload } = decodeFile(cellValue(cells, at))
    return upload.length === 0 ? key : orderIn(upload, AFTER_ALL_LETTERS, rest)
  }
  const isNeeded = letter === COPY ? key.length === UPLOAD_END : letter === LIST
  return isNeeded && key.length >= UPLOAD_END ? orderIn(uploadIn(key), rest) : undefined
}

/** Assembles files from cells, which must be added in the order of `orderOfFileCell`. */
export class UploadJoin {
  private upload: Buffer | undefined
  private lists: Buffer[] = []
  private copy: Buffer | undefined

  /** @returns the file, if the cell is its record. */
  add(cell: Buffer): SavedFile | undefined {
    const [key, value] = [cellKey(cell, 0), cellValue(cell, 0)]
    const record = key[LETTER_AT] === RECORD ? decodeFile(value) : undefined
    const upload = record?.upload ?? uploadIn(key)
    if (this.upload?.equals(upload) !== true) {
      this.upload = upload
      this.lists = []
      this.copy = undefined
    }
    if (record !== undefined) {
      return { sha256: key.subarray(LETTER_AT + 1), record, lists: this.lists, copy: this.copy }
    }
    if (key[LETTER_AT] === LIST) this.lists.push(value)
    else this.copy = value
    return undefined
  }
}

function uploadIn(key: Buffer): Buffer {
  return key.subarray(LETTER_AT + 1, UPLOAD_END)
}

/** Builds a key that names its partition, so that all cells of an upload sort together. */
function orderIn(upload: Buffer, ...rest: Buffer[]): Buffer {
  return colocatedKey(upload.readUInt32BE(ID_BYTES - 4), Buffer.concat([upload, ...rest]))
}
