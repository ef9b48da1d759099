import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { openInput, zstd } from '../../src/common/open-input'
import { zstdFrames } from '../../src/common/zstd-frames'

/** `ab` in a raw block, and `ccc` in a run block. */
const FIRST = '28b52ffd' + '2005' + '1000006162' + '1b000063'
/** `d`, with a window size and a checksum. */
const SECOND = '28b52ffd045809000064e4147d90'
/** `d`, with a window of 2 GiB. */
const LONG = '28b52ffd00a809000064'
const SKIPPABLE = '502a4d18' + '02000000' + 'ffff'
const FILE = SKIPPABLE + FIRST + SKIPPABLE + SECOND

async function framesOf(hex: string, size = 1): Promise<string[]> {
  const bytes = Buffer.from(hex, 'hex')
  async function* chunks() {
    for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size)
  }
  const frames: string[] = []
  for await (const frame of zstdFrames(chunks(), (problem) => new Error(problem))) {
    frames.push((await buffer(frame)).toString('hex'))
  }
  return frames
}

test('zstd: several frames: each is found, and skippable ones are left out', async () => {
  for (const size of [1, 7, 1_000]) expect(await framesOf(FILE, size)).toEqual([FIRST, SECOND])
})

test('zstd: a frame is cut off, or other data follows: refused', async () => {
  for (const frame of [FIRST, SECOND, SKIPPABLE]) {
    for (let end = 2; end < frame.length; end += 2) {
      await expect(framesOf(FIRST + frame.slice(0, end))).rejects.toThrow('unexpected end')
    }
  }
  await expect(framesOf(`${FIRST}61626364`)).rejects.toThrow('other data')
})

test('zstd: a file is opened: it is read whole, or refused', async () => {
  const read = async (hex: string) => {
    const { chunks } = await openInput('-', () => Readable.from([Buffer.from(hex, 'hex')]))
    return String(await buffer(chunks))
  }
  if (zstd.createZstdDecompress === undefined)
    return expect(read(FILE)).rejects.toThrow('cannot read')
  expect(await read(FILE)).toBe('abcccd')
  await expect(read(FIRST.slice(0, -2))).rejects.toThrow('damaged or cut off')
  await expect(read(LONG)).rejects.toMatchObject({ advice: expect.stringContaining('--long=31') })
})
