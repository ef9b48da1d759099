import { contentOf, objectId, Tag } from './der'

/** Recognises the formats that people have instead of PEM, and says how to convert them. Pure. */

const JAVA_KEYSTORE = /^(feedfeed|cececece)/
const SIGNED_DATA = objectId('1.2.840.113549.1.7.2')
/** A PKCS #12 file begins with the version number 3. A private key begins with 0 or 1. */
const VERSION_3 = Buffer.of(Tag.integer, 1, 3)

/** Says what a file holds instead of PEM. @param text The result of `pemText(given)`. */
export function describeNonPem(given: Uint8Array, text: string): string {
  const bytes = Buffer.from(given)
  const binary = binaryFormatOf(bytes)
  if (binary !== undefined) return `it is not PEM but ${binary}`
  if (text.trim() === '') return 'it is empty'
  if (/^[\w./\\:~ -]{1,200}\.(crt|pem|key|cer|der|p12|pfx)$/.test(text)) {
    return 'it is a path; pass the contents'
  }
  if (/BEGIN [A-Z]/.test(text)) return 'its line with "BEGIN" needs five plain dashes on each side'
  const decoded = Buffer.from(/^[\w+/=\s]+$/.test(text) ? text : '', 'base64')
  if (decoded.includes('-----BEGIN ')) {
    return 'it is PEM that was encoded again, as in a Secret of Kubernetes; decode it: base64 -d'
  }
  if (binaryFormatOf(decoded) !== undefined) return 'it lacks the lines "-----BEGIN" and "-----END"'
  return 'it is not PEM, which has a line "-----BEGIN"'
}

function binaryFormatOf(bytes: Buffer): string | undefined {
  if (JAVA_KEYSTORE.test(bytes.toString('hex', 0, 4))) {
    return "a keystore of Java; export it with keytool's -importkeystore, and then: openssl pkcs12"
  }
  const first = firstElementOf(bytes)
  if (first === undefined) return undefined
  const convert = (format: string, command: string) =>
    `${format}; convert it with: openssl ${command} -in FILE -out NEW`
  const beginsWith = (part: Buffer) => first.subarray(0, part.length).equals(part)
  if (beginsWith(VERSION_3)) return convert('PKCS #12', 'pkcs12 -nodes')
  if (beginsWith(SIGNED_DATA)) return convert('PKCS #7', 'pkcs7 -inform der -print_certs')
  // An encrypted key begins with the id of its algorithm.
  const isKey = first[0] === Tag.integer || firstElementOf(first)?.[0] === Tag.objectId
  if (isKey) return convert('a key as DER', 'pkey -inform der')
  return first[0] === Tag.sequence ? convert('a certificate as DER', 'x509 -inform der') : undefined
}

/** Returns a DER sequence's content, from its first element on; undefined if not a sequence. */
function firstElementOf(bytes: Buffer): Buffer | undefined {
  if (bytes.length < 8 || bytes[0] !== Tag.sequence || bytes[1]! > 0x84) return undefined
  // Windows and Java may use an indefinite length.
  return bytes[1] === 0x80 ? bytes.subarray(2) : contentOf(bytes)
}
