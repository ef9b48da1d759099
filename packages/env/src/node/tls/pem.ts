import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto'
import { describeNonPem } from './non-pem'

/** Reads PEM files in any text encoding or layout. Unlike OpenSSL, it explains their flaws. */

type Pem = string | Uint8Array

export interface CertificateBlock {
  readonly certificate: X509Certificate
  /** OpenSSL's trust settings, as DER. Only a "TRUSTED CERTIFICATE" can have them. */
  readonly settings: Buffer
}

const CERTIFICATE = /^(TRUSTED |X509 )?CERTIFICATE$/
const PRIVATE_KEY = /^(RSA |EC |DSA )?PRIVATE KEY$/

/** Returns the text without byte order marks, indentation and carriage returns. */
export function pemText(given: Pem): string {
  const text = typeof given === 'string' ? given : Buffer.from(given).toString('latin1')
  // PEM is ASCII. So dropping zero bytes and byte order marks decodes UTF-16 in either byte order,
  // even where files with different encodings were joined.
  const lines = text.replace(/[^\n\r -~]/g, '').split(/\r\n?|\n|(?<=-----)(?=-----BEGIN )/)
  return lines.map((line) => line.trim()).join('\n')
}

/**
 * Reads all certificates in a text; there must be at least one. Throws if a block with the plain
 * label "CERTIFICATE" is damaged or cut off, because the file may be half written. Other flaws are
 * only warnings, provided that there is a good certificate.
 * @param what How messages refer to the text, such as its path.
 */
export function readCertificateBlocks(
  given: Pem,
  what: string,
): { blocks: CertificateBlock[]; warnings: string[] } {
  const text = pemText(given)
  const all = blocksIn(text)
  const found = all.filter(({ label }) => CERTIFICATE.test(label))
  const count = (pattern: string) => text.split(new RegExp(pattern)).length - 1
  const flaws: string[] = []
  const cutOffMessage = `${what} contains a certificate that is cut off, or whose dashes were changed`
  const plain = found.filter(({ label }) => label === 'CERTIFICATE')
  if (plain.length < count('-----BEGIN CERTIFICATE(?! REQUEST)')) throw new Error(cutOffMessage)
  const edges = ['BEGIN', 'END'].map((edge) => count(`${edge} [A-Z\\d ]{0,8}CERTIFICATE(?! [A-Z])`))
  if (found.length < Math.max(...edges)) flaws.push(cutOffMessage)
  if (all.some(({ label }) => label === 'PKCS7')) {
    const command = 'openssl pkcs7 -print_certs -in FILE -out NEW'
    flaws.push(`${what} contains certificates as PKCS #7; convert them with: ${command}`)
  }
  const blocks = found.flatMap(({ label, bytes }, index) => {
    try {
      const certificate = new X509Certificate(pemBlock(label, bytes))
      const hasSettings = label === 'TRUSTED CERTIFICATE'
      return {
        certificate,
        settings: bytes.subarray(hasSettings ? certificate.raw.length : Infinity),
      }
    } catch (cause) {
      const which = found.length === 1 ? '' : `, number ${index + 1} of ${found.length}`
      const flaw = `${what} contains a damaged certificate${which}`
      if (label === 'CERTIFICATE') throw new Error(flaw, { cause })
      flaws.push(flaw)
      return []
    }
  })
  if (blocks.length > 0) return { blocks, warnings: flaws }
  const flaw = text.includes('-----') ? flaws[0] : undefined
  throw new Error(flaw ?? `${what} contains no certificate: ${insteadOf(given)}`)
}

/** @param what How error messages refer to the text, such as its path. */
export function readPrivateKey(given: Pem, what: string): KeyObject {
  const text = pemText(given)
  if (/BEGIN ENCRYPTED|Proc-Type: 4,ENCRYPTED/.test(text)) {
    throw new Error(`${what} has a passphrase; remove it with: openssl pkey -in KEY -out NEW`)
  }
  const block = blocksIn(text).find(({ label }) => PRIVATE_KEY.test(label))
  if (block === undefined && /(BEGIN|END) (\w{2,3} )?PRIVATE KEY-/.test(text)) {
    throw new Error(`${what} contains a private key that is cut off, or whose dashes were changed`)
  }
  if (block === undefined) throw new Error(`${what} contains no private key: ${insteadOf(given)}`)
  try {
    return createPrivateKey(pemBlock(block.label, block.bytes))
  } catch (cause) {
    throw new Error(`${what} contains a damaged private key`, { cause })
  }
}

/**
 * Reads a private key, and finds its certificate in `cert`. `cert` may also contain the
 * certificates of CAs, in any order.
 * @param names How error messages refer to `cert` and `key`.
 */
export function readCertifiedKey(
  cert: Pem,
  key: Pem,
  names = { cert: 'cert', key: 'key' },
): {
  certificate: X509Certificate
  others: X509Certificate[]
  privateKey: KeyObject
  warnings: string[]
} {
  const { blocks, warnings } = readCertificateBlocks(cert, names.cert)
  const all = blocks.map((block) => block.certificate)
  const privateKey = readPrivateKey(key, names.key)
  const certificate = all.find((each) => each.checkPrivateKey(privateKey))
  if (certificate === undefined) {
    const found = all.every(({ ca }) => ca)
      ? `${names.cert} has only CAs, such as "${nameOf(all[0]!.subject)}"`
      : `${names.cert} was made for another key than ${names.key === 'key' ? 'this' : names.key}`
    throw new Error(`the key does not belong to the certificate: ${found}`)
  }
  return { certificate, others: all.filter((each) => each !== certificate), privateKey, warnings }
}

/** A subject or issuer on one line. Node.js has already escaped control characters. */
export function nameOf(distinguishedName: string | undefined): string {
  return (distinguishedName ?? '').replaceAll('\n', ', ')
}

export function pemBlock(label: string, bytes: Buffer): string {
  const lines = bytes.toString('base64').replace(/.{1,64}/g, '$&\n')
  return `-----BEGIN ${label}-----\n${lines}-----END ${label}-----\n`
}

/** Finds PEM blocks. Line ends may be missing or escaped, as in JSON or environment variables. */
function blocksIn(text: string): { label: string; bytes: Buffer }[] {
  const blocks = text.matchAll(/-----BEGIN ([A-Z\d ]{1,40})-----([^-]*)-----END \1-----/g)
  return [...blocks].map(([, label, body]) => {
    return { label: label!, bytes: Buffer.from(body!.replace(/\\[rn]/g, ''), 'base64') }
  })
}

/** Says what a file has instead of the block that was looked for. */
function insteadOf(given: Pem): string {
  const text = pemText(given)
  const label = /-----BEGIN ([A-Z\d ]{1,40})-----/.exec(text)?.[1]
  if (label === undefined) {
    return describeNonPem(typeof given === 'string' ? Buffer.from(given, 'latin1') : given, text)
  }
  const has = `it has "BEGIN ${label}"`
  if (label.endsWith('REQUEST')) return `${has}, which a CA has yet to sign`
  if (label.endsWith('PUBLIC KEY')) return `${has}, which is only the public half of a key`
  if (label.startsWith('OPENSSH')) return `${has}, which is a key for SSH`
  const isSwapped = CERTIFICATE.test(label) || label.endsWith('PRIVATE KEY')
  return isSwapped ? `${has}; are certificate and key swapped?` : `${has}, and is the wrong file`
}
