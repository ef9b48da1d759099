import { crc32, encodeText, keyHash } from '@cassiopeia/protocol'

const START_SLOTS = 1 << 16

/**
 * A set of keys that takes about 16 bytes per key, because it stores only each key's 53-bit
 * fingerprint. With a billion keys, one lookup in ten million is a false positive.
 */
export class KeySet {
  private slots = new Float64Array(START_SLOTS)
  private count = 0

  get size(): number {
    return this.count
  }

  /** @returns the key's fingerprint; undefined if the key was already in the set. */
  add(key: string | Buffer): number | undefined {
    const fingerprint = fingerprintOf(key)
    return this.addFingerprint(fingerprint) ? fingerprint : undefined
  }

  /** Adds a fingerprint that `add` returned. @returns whether it was new. */
  addFingerprint(fingerprint: number): boolean {
    if (this.count * 2 >= this.slots.length) this.grow()
    const at = this.find(fingerprint)
    if (this.slots[at] === fingerprint) return false
    this.slots[at] = fingerprint
    this.count += 1
    return true
  }

  has(key: string | Buffer): boolean {
    const fingerprint = fingerprintOf(key)
    return this.slots[this.find(fingerprint)] === fingerprint
  }

  /** @returns the slot of the fingerprint, or the free one where it belongs. */
  private find(fingerprint: number): number {
    const { slots } = this
    let at = fingerprint % slots.length
    while (slots[at] !== 0 && slots[at] !== fingerprint) at = (at + 1) % slots.length
    return at
  }

  private grow(): void {
    const old = this.slots
    this.slots = new Float64Array(old.length * 2)
    for (const fingerprint of old)
      if (fingerprint !== 0) this.slots[this.find(fingerprint)] = fingerprint
  }
}

/** Never returns 0, which marks an empty slot. */
function fingerprintOf(key: string | Buffer): number {
  const bytes = typeof key === 'string' ? encodeText(key, 'key') : key
  const high = crc32(bytes) >>> 11
  return high * 2 ** 32 + (keyHash(bytes, 0, bytes.length) >>> 0) + 1
}
