#!/usr/bin/env node
/**
 * Makes the files that every later version must open, in `test/formats/v1` to `v4`, from the built packages
 * (`npm run build` first):
 *
 *   node test/formats/make-fixtures.js
 *
 * Made again by the same code they come out the same. They stand for the version that wrote them: when
 * a format changes, its version rises and new files go to another directory; these stay as they are.
 * What is in `v2` is a store of which partitions were dropped: its manifest has version 2. In `v3` large values lie in files
 * of their own. `v4` has feature level 2, with one table of format 1 and two of format 2.
 */
const { cp, mkdir, rm, writeFile } = require('node:fs/promises')
const { basename, join } = require('node:path')
const { nodePorts } = require('@cassiopeia/env')
const {
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  CellFlag,
  ValueKind,
  cellBytes,
  cellKeyLength,
  keyHash,
  setCellExpiryMs,
  writeCell,
  writeStamp,
} = require('@cassiopeia/protocol')
const { NEVER_PROVEN, openCellStore } = require('@cassiopeia/storage')
const { ReservedTime } = require('../../packages/kv/dist/base/clock/reserved-time')

const TARGET = join(__dirname, 'v1')
const TARGET_V2 = join(__dirname, 'v2')
const TARGET_V3 = join(__dirname, 'v3')
const TARGET_V4 = join(__dirname, 'v4')
const CREATED_MS = Date.UTC(2025, 0, 1)
const EXPIRED_MS = Date.UTC(2025, 1, 1)
const FAR_MS = Date.UTC(2125, 0, 1)
const NODE_TAG = Buffer.from('formats!')
const PARTITIONS = 4

/** What the keys must say; those that were written more than once, their newest cell. */
const expected = new Map()
let ms = CREATED_MS

async function main() {
  await makeV1()
  expected.clear()
  ms = CREATED_MS
  await makeV2()
  expected.clear()
  ms = CREATED_MS
  await makeV3()
  expected.clear()
  ms = CREATED_MS
  await makeV4()
}

async function makeV1() {
  await rm(TARGET, { recursive: true, force: true })
  const closed = join(TARGET, 'closed')
  const crashed = join(TARGET, 'crashed')
  await mkdir(closed, { recursive: true })
  await session(closed, { compression: 'none' }, async (store) => {
    const cells = []
    for (let i = 0; i < 60; i += 1) cells.push(cell(`plain-${pad(i)}`, `plain value ${i}`))
    cells.push(cell('empty value', ''))
    cells.push(cell(Buffer.from([0, 255, 0, 254]), Buffer.from([1, 0, 2])))
    cells.push(cell(Buffer.alloc(300, 'long key '), 'of a long key'))
    cells.push(cell('large value', Buffer.alloc(3_000, 'large ')))
    cells.push(cell('text', 'Grüße', { kind: ValueKind.text }))
    cells.push(cell('message', Buffer.from([0x93, 1, 2, 3]), { kind: ValueKind.messagePack }))
    cells.push(cell('expired', 'gone', { expiryMs: EXPIRED_MS }))
    cells.push(cell('expires late', 'here', { expiryMs: FAR_MS }))
    await write(store, cells)
    await store.flush()
  })
  await session(closed, { compression: 'deflate' }, async (store) => {
    const cells = []
    for (let i = 54; i < 70; i += 1) cells.push(cell(`plain-${pad(i)}`, `packed ${i} `.repeat(12)))
    for (let i = 0; i < 8; i += 1) cells.push(cell(`plain-${pad(i)}`, undefined))
    cells.push(cell('never had a value', undefined))
    await write(store, cells)
    await store.flush()
  })
  await session(closed, {}, async (store) => {
    for (let i = 0; i < 24; i += 1) {
      await write(store, [
        cell(`logged-${pad(i)}`, `logged value ${i} `.repeat(3)),
        cell(`plain-${pad(40 + i)}`, i % 5 === 0 ? undefined : `logged over ${i}`),
      ])
    }
    // As a process that is killed leaves it: without the mark at the end of the log.
    const isOfProcess = (path) => /^(LOCK|owner-.*)$/.test(basename(path))
    await cp(closed, crashed, { recursive: true, filter: (path) => !isOfProcess(path) })
  })
  await reserveTime(join(TARGET, 'reserved-time'))
  await writeExpected(TARGET)
}

/** Partitions are dropped, and some of their keys written again. */
async function makeV2() {
  await rm(TARGET_V2, { recursive: true, force: true })
  const dropped = join(TARGET_V2, 'dropped')
  await mkdir(dropped, { recursive: true })
  await session(dropped, { compression: 'none' }, async (store) => {
    const cells = []
    for (let i = 0; i < 80; i += 1) cells.push(cell(`${pad(i)} first`, `first value ${i}`))
    for (let i = 0; i < 80; i += 9) cells.push(cell(`${pad(i)} first`, undefined))
    await write(store, cells)
    await store.flush()
    await store.drop([0, 2])
    for (const [hex] of expected) {
      const key = Buffer.from(hex, 'hex')
      if (partitionOf(keyHash(key, 0, key.length)) % 2 === 0) expected.delete(hex)
    }
    await write(
      store,
      Array.from({ length: 20 }, (_, i) => cell(`${pad(i * 3)} first`, `second value ${i}`)),
    )
    await store.flush()
    for (let i = 0; i < 20; i += 1) {
      await write(store, [cell(`${pad(i * 5)} first`, `logged value ${i} `.repeat(5))])
    }
  })
  await writeExpected(TARGET_V2)
}

/** Values lie in the log's files, in one that a merge has written, and in tables. */
async function makeV3() {
  await rm(TARGET_V3, { recursive: true, force: true })
  const values = join(TARGET_V3, 'values')
  await mkdir(values, { recursive: true })
  const options = { compression: 'none', valueFileBytesMin: 600, segmentBytes: 4_096 }
  const large = (from, to, text) =>
    Array.from({ length: to - from }, (_, i) => {
      return cell(`large-${pad(from + i)}`, `${text} ${from + i} `.repeat(60 + i))
    })
  await session(values, options, async (store) => {
    await write(store, large(0, 16, 'merged value'))
    await store.flush()
    await store.compact()
    await write(store, [...large(10, 24, 'logged value'), cell('large-003', undefined)])
    await write(store, [cell('expires late', 'late '.repeat(200), { expiryMs: FAR_MS })])
    await store.flush()
    for (let i = 0; i < 12; i += 1) {
      await write(store, [
        cell(`small-${pad(i)}`, `small value ${i}`),
        ...large(i * 2, i * 2 + 1, 'new'),
      ])
    }
  })
  await writeExpected(TARGET_V3)
}

async function makeV4() {
  await rm(TARGET_V4, { recursive: true, force: true })
  const pieces = join(TARGET_V4, 'pieces')
  await mkdir(pieces, { recursive: true })
  const cells = (from, to, make) => Array.from({ length: to - from }, (_, i) => make(from + i))
  const keyOf = (i) => `cart:${i % 40}:item-${pad(i)}`
  await session(pieces, {}, async (store) => {
    await write(
      store,
      cells(0, 10, (i) => cell(keyOf(i), `format 1, value ${i}`)),
    )
    await store.flush()
  })
  // Enough blocks for two sections.
  await session(pieces, { featureLevelMax: 2, compression: 'deflate' }, async (store) => {
    const expiryOf = (i) => (i % 50 === 0 ? { expiryMs: FAR_MS + i } : {})
    await write(
      store,
      cells(5, 160, (i) => cell(keyOf(i), `value ${i} `.repeat(4), expiryOf(i))),
    )
    await write(
      store,
      cells(0, 12, (i) => cell(keyOf(3 * i), undefined)),
    )
    await store.flush()
    for (let i = 150; i < 170; i += 1) await write(store, [cell(keyOf(i), `logged ${i}`)])
  })
  await writeExpected(TARGET_V4)
}

async function writeExpected(directory) {
  const keys = [...expected.values()]
  const text = JSON.stringify({ PARTITIONS, keys }, null, 2)
  await writeFile(join(directory, 'expected.json'), `${text}\n`)
}

/** As a node that is killed leaves it: the record says the first time, the entries the others. */
async function reserveTime(directory) {
  await mkdir(directory)
  const reserved = await ReservedTime.open(nodePorts().disk, join(directory, 'clock'))
  for (const afterMs of [1_000, 2_000, 3_000]) await reserved.extend(CREATED_MS + afterMs)
  await reserved.release()
}

/** Opens the store with a clock that stands still, so that its files do not depend on the day. */
async function session(directory, options, use) {
  const ports = { ...nodePorts(), clock: { wallMs: () => CREATED_MS, monotonicMs: () => 0 } }
  const store = await openCellStore(
    {
      directory,
      partitions: PARTITIONS,
      partitionOf,
      segmentBytes: 1_024,
      blockBytes: 512,
      proof: NEVER_PROVEN,
      ...options,
    },
    ports,
  )
  await use(store)
  await store.close()
}

/** @param value Undefined: a tombstone. */
function cell(key, value, { kind = ValueKind.bytes, expiryMs } = {}) {
  const keyBytes = Buffer.from(key)
  const valueBytes = Buffer.from(value ?? '')
  const bytes = Buffer.alloc(cellBytes(keyBytes.length, valueBytes.length))
  const flags =
    (value === undefined ? CellFlag.tombstone : 0) | (expiryMs === undefined ? 0 : CellFlag.expires)
  ms += 1_000
  writeCell(bytes, 0, keyBytes, valueBytes, flags, kind)
  writeStamp(bytes, CELL_STAMP_AT, ms, 7, NODE_TAG)
  if (expiryMs !== undefined) setCellExpiryMs(bytes, 0, expiryMs)
  expected.set(keyBytes.toString('hex'), {
    key: keyBytes.toString('hex'),
    value: value === undefined ? null : valueBytes.toString('hex'),
    kind,
    stampMs: ms,
    expiryMs: expiryMs ?? null,
  })
  return bytes
}

function write(store, cells) {
  return new Promise((resolve, reject) => {
    let left = cells.length
    const sink = {
      onWritten() {
        left -= 1
        if (left === 0) resolve()
      },
      onWriteFailed: (_token, error) => reject(error),
    }
    for (const bytes of cells) {
      const hash = keyHash(bytes, CELL_HEADER_BYTES, CELL_HEADER_BYTES + cellKeyLength(bytes, 0))
      store.write(bytes, 0, partitionOf(hash), hash, sink, 0)
    }
  })
}

function partitionOf(hash) {
  return Math.floor(hash / 2 ** 32) % PARTITIONS
}

function pad(i) {
  return String(i).padStart(3, '0')
}

main().catch((error) => {
  process.stderr.write(`${error.stack}\n`)
  process.exitCode = 1
})
