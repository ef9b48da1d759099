import { createCipheriv, createDecipheriv, createHash, hkdfSync } from 'node:crypto'
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib'
import { CassioError, crc32 } from '@cassiopeia/protocol'
import { damaged, WrongKey } from './errors'

/**
 * Seals the blocks of backup objects: compresses, encrypts and authenticates them. Pure.
 *
 * Each object has its own key, which HKDF derives from the user's key, a random salt and the
 * object's name. A block's nonce is its offset in the object. So no nonce is used twice with one
 * key, and a block can be opened only where it was written. If the user gives no key, nothing is
 * encrypted. The authentication tag is then a hash of the object's key, the nonce and the block.
 * Such a tag detects accidental damage, but not forgery.
 *
 * @see docs/internals/formats/backup.md
 */

export const SALT_BYTES = 16
const TAG_BYTES = 16
const NONCE_BYTES = 12
const KEY_BYTES = 32
const CIPHER = 'aes-256-gcm'

const Method = Object.freeze({ stored: 0, brotli: 1 })
/** One byte for the compression method, and four for the size before compression. */
const BLOCK_HEAD_BYTES = 5
/** The limit on a decompressed block. The largest blocks hold a manifest, or a cell of 16 MiB. */
const BLOCK_BYTES_MAX = 256 * 1024 * 1024
/** Higher levels would take most of the processor time of a backup. */
const BROTLI_QUALITY = 1

const MAGIC = Buffer.from('CSBK')
/** The versions in an object's header. Keys and blocks are the same in all. */
export const ObjectVersion = Object.freeze({ first: 1, withTables: 2, withRoles: 3 })
export type ObjectVersion = (typeof ObjectVersion)[keyof typeof ObjectVersion]
const VERSION_AT = 4
const IS_ENCRYPTED_AT = 5
const SALT_AT = 6
const KEY_CHECK_AT = SALT_AT + SALT_BYTES
const KEY_CHECK_BYTES = 8
const CHECKSUM_AT = KEY_CHECK_AT + KEY_CHECK_BYTES
const HEADER_BYTES = CHECKSUM_AT + 4

/** Seals and opens the blocks of one object. */
export class Seal {
  private readonly objectKey: Buffer
  private readonly isEncrypted: boolean

  /** @param subject The object's name, plus any other text to mix into the object's key. */
  constructor(key: Buffer | undefined, salt: Buffer, subject: string) {
    this.isEncrypted = key !== undefined
    this.objectKey = derive(key, salt, `object\n${subject}`, KEY_BYTES)
  }

  /** Seals `bytes` into a block that is valid only at this offset of the object. */
  close(bytes: Buffer, offset: number): Buffer {
    const plain = compress(bytes)
    const nonce = nonceAt(offset)
    if (!this.isEncrypted) return Buffer.concat([...plain, this.hash(nonce, plain)])
    const cipher = createCipheriv(CIPHER, this.objectKey, nonce)
    const encrypted = plain.map((part) => cipher.update(part))
    return Buffer.concat([...encrypted, cipher.final(), cipher.getAuthTag()])
  }

  /** Verifies and decrypts a block. @returns undefined if it was changed or moved. */
  open(block: Buffer, offset: number): Buffer | undefined {
    if (block.length < BLOCK_HEAD_BYTES + TAG_BYTES) return undefined
    const body = block.subarray(0, -TAG_BYTES)
    const tag = block.subarray(-TAG_BYTES)
    const nonce = nonceAt(offset)
    if (!this.isEncrypted) return this.hash(nonce, [body]).equals(tag) ? body : undefined
    const decipher = createDecipheriv(CIPHER, this.objectKey, nonce).setAuthTag(tag)
    const plain = decipher.update(body)
    try {
      decipher.final()
      return plain
    } catch {
      return undefined
    }
  }

  private hash(nonce: Buffer, parts: readonly Buffer[]): Buffer {
    const hash = createHash('sha256').update(this.objectKey).update(nonce)
    for (const part of parts) hash.update(part)
    return hash.digest().subarray(0, TAG_BYTES)
  }
}

/** Decompresses an opened block of the object `name`. @throws CassioError CASSIO_CORRUPT. */
export function expand(opened: Buffer, name: string): Buffer {
  const size = opened.readUInt32BE(1)
  const data = opened.subarray(BLOCK_HEAD_BYTES)
  if (opened[0] === Method.stored && data.length === size) return data
  if (opened[0] === Method.brotli && size > 0 && size <= BLOCK_BYTES_MAX) {
    try {
      const options = { maxOutputLength: size, chunkSize: size + constants.Z_MIN_CHUNK }
      const bytes = brotliDecompressSync(data, options)
      if (bytes.length === size) return bytes
    } catch {
      // The error below names the object.
    }
  }
  throw damaged(name, 'has a block that cannot be decompressed')
}

/** Identifies an object that is read whole. */
export interface WholeObject {
  readonly name: string
  /** Additional text that is mixed into the object's key, besides its name. */
  readonly context?: string
}

/** Returns an object of one block, with a header that says how it was sealed. */
export function sealObject(
  key: Buffer | undefined,
  salt: Buffer,
  { name, context = '' }: WholeObject,
  bytes: Buffer,
  version: ObjectVersion = ObjectVersion.first,
): Buffer {
  const header = Buffer.alloc(HEADER_BYTES)
  MAGIC.copy(header)
  header[VERSION_AT] = version
  header[IS_ENCRYPTED_AT] = Number(key !== undefined)
  salt.copy(header, SALT_AT)
  keyCheck(key, salt).copy(header, KEY_CHECK_AT)
  header.writeUInt32BE(crc32(header.subarray(0, CHECKSUM_AT)), CHECKSUM_AT)
  return Buffer.concat([header, new Seal(key, salt, name + context).close(bytes, HEADER_BYTES)])
}

/** @throws CassioError CASSIO_CORRUPT; `WrongKey`; CASSIO_INVALID for a later format. */
export function openObject(
  key: Buffer | undefined,
  { name, context = '' }: WholeObject,
  object: Buffer,
): Buffer {
  const hasHeader =
    object.length >= HEADER_BYTES &&
    MAGIC.equals(object.subarray(0, MAGIC.length)) &&
    object.readUInt32BE(CHECKSUM_AT) === crc32(object.subarray(0, CHECKSUM_AT))
  if (!hasHeader) throw damaged(name, 'was changed or cut off')
  if (!Object.values<number>(ObjectVersion).includes(object[VERSION_AT]!)) {
    const advice = 'Upgrade this program.'
    throw new CassioError('CASSIO_INVALID', `a later version has written ${name}`, { advice })
  }
  const salt = object.subarray(SALT_AT, KEY_CHECK_AT)
  if (!keyCheck(key, salt).equals(object.subarray(KEY_CHECK_AT, CHECKSUM_AT))) {
    throw wrongKey(key !== undefined, object[IS_ENCRYPTED_AT] === 1)
  }
  const opened = new Seal(key, salt, name + context).open(
    object.subarray(HEADER_BYTES),
    HEADER_BYTES,
  )
  if (opened === undefined) throw damaged(name, 'was changed, cut off or swapped')
  return expand(opened, name)
}

/** The error for a key mismatch. With a key, unencrypted objects fail too: they may be forged. */
function wrongKey(hasKey: boolean, isEncrypted: boolean): WrongKey {
  if (!isEncrypted) {
    const advice = 'If it was made with --unencrypted, give that option in place of the key.'
    return new WrongKey('a key was given, but the backup is not encrypted', advice)
  }
  const advice = 'Name the file with its key: --key-file, or CASSIO_BACKUP_KEY_FILE.'
  return hasKey
    ? new WrongKey('the key is wrong: the backup was encrypted with another one', advice)
    : new WrongKey('the backup is encrypted, and no key was given', advice)
}

function keyCheck(key: Buffer | undefined, salt: Buffer): Buffer {
  return derive(key, salt, 'check', KEY_CHECK_BYTES)
}

function derive(key: Buffer | undefined, salt: Buffer, purpose: string, bytes: number): Buffer {
  const info = `cassiopeia backup 1\n${purpose}`
  return Buffer.from(hkdfSync('sha256', key ?? Buffer.of(0), salt, info, bytes))
}

function nonceAt(offset: number): Buffer {
  const nonce = Buffer.alloc(NONCE_BYTES)
  nonce.writeUInt32BE(offset, NONCE_BYTES - 4)
  return nonce
}

function compress(bytes: Buffer): Buffer[] {
  const compressed = brotliCompressSync(bytes, {
    chunkSize: bytes.length + 1024,
    params: {
      [constants.BROTLI_PARAM_QUALITY]: BROTLI_QUALITY,
      [constants.BROTLI_PARAM_SIZE_HINT]: bytes.length,
    },
  })
  const isSmaller = compressed.length < bytes.length
  const head = Buffer.alloc(BLOCK_HEAD_BYTES)
  head[0] = isSmaller ? Method.brotli : Method.stored
  head.writeUInt32BE(bytes.length, 1)
  return [head, isSmaller ? compressed : bytes]
}
