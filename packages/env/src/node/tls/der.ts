/** The part of ASN.1's Distinguished Encoding Rules that certificates need (ITU-T X.690). Pure. */

export const Tag = Object.freeze({
  boolean: 0x01,
  integer: 0x02,
  bits: 0x03,
  octets: 0x04,
  nothing: 0x05,
  objectId: 0x06,
  text: 0x0c,
  shortTime: 0x17,
  longTime: 0x18,
  sequence: 0x30,
  set: 0x31,
  /** Add a field's number to get its context-specific tag, if the field has a simple value. */
  field: 0x80,
  /** Add a field's number to get its context-specific tag, if the field contains other elements. */
  wrapper: 0xa0,
})

export function element(tag: number, ...parts: readonly Uint8Array[]): Buffer {
  const content = Buffer.concat(parts)
  if (content.length < 0x80) return Buffer.concat([Buffer.of(tag, content.length), content])
  const digits: number[] = []
  for (let rest = content.length; rest > 0; rest >>>= 8) digits.unshift(rest & 0xff)
  return Buffer.concat([Buffer.of(tag, 0x80 | digits.length, ...digits), content])
}

export function sequence(...parts: readonly Uint8Array[]): Buffer {
  return element(Tag.sequence, ...parts)
}

/** @param dotted For example '2.5.4.3'. */
export function objectId(dotted: string): Buffer {
  const [first, second, ...others] = dotted.split('.').map(Number)
  const bytes = [first! * 40 + second!, ...others].flatMap((number) => {
    const digits = [number & 0x7f]
    for (let rest = number >>> 7; rest > 0; rest >>>= 7) digits.unshift(0x80 | (rest & 0x7f))
    return digits
  })
  return element(Tag.objectId, Buffer.from(bytes))
}

/** Years before 2050 must be written with two digits (RFC 5280, 4.1.2.5). */
export function time(ms: number): Buffer {
  const text = new Date(ms).toISOString().replace(/[-:T]|\.\d+/g, '')
  return text < '2050'
    ? element(Tag.shortTime, Buffer.from(text.slice(2)))
    : element(Tag.longTime, Buffer.from(text))
}

/** Returns an element's content, without its tag and length. It does not validate the element. */
export function contentOf(bytes: Buffer): Buffer {
  const isShort = bytes[1]! < 0x80
  const digits = isShort ? 0 : bytes[1]! & 0x7f
  const length = isShort ? bytes[1]! : bytes.readUIntBE(2, digits)
  return bytes.subarray(2 + digits, 2 + digits + length)
}

/** Returns the elements nested in an element, each with its tag and length. */
export function childrenOf(bytes: Buffer): Buffer[] {
  const children: Buffer[] = []
  for (let rest = contentOf(bytes); rest.length > 0; ) {
    const content = contentOf(rest)
    const end = content.byteOffset - rest.byteOffset + content.length
    children.push(rest.subarray(0, end))
    rest = rest.subarray(end)
  }
  return children
}
