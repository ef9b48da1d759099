// Writes what atomic operations and Redis' data types keep: `atomic`. Run it once for a new format, after npm run build.
const { mkdirSync, rmSync, writeFileSync } = require('node:fs')
const { join } = require('node:path')
const { nodePorts } = require('../../packages/env')
const { makeSerialCell, ValueKind } = require('../../packages/protocol')
const replica = (name) => require(`../../packages/kv/dist/replication/replica/${name}`)
const types = (name) => require(`../../packages/collections/dist/${name}`)

const STAMP = '019425b0dc00000761626364656667ff'
const FAR_MS = Date.UTC(2125, 0, 1)
const directory = join(__dirname, 'atomic')

const record = {
  changed: '019425b0dbff000061626364656667ff',
  since: '019425b0c0000000',
  fence: '019425b0d0000003',
  done: [
    {
      token: '019425b0dbf00000aaaaaaaaaaaaaaaa',
      at: '019425b0dbff0000',
      result: Buffer.from([0xa1, 0x61]),
    },
    { token: '019425b0dbf00000bbbbbbbbbbbbbbbb', at: '019425b0dbff0000', result: Buffer.alloc(0) },
  ],
}

function cell(key, value, kind, expiryMs = 0) {
  const parts = {
    key: Buffer.from(key),
    value,
    kind,
    expiryMs,
    stamp: Buffer.from(STAMP, 'hex'),
    record,
  }
  return makeSerialCell(parts).toString('hex')
}

const texts = (...all) => all.map((each) => Buffer.from(each))

async function main() {
  rmSync(directory, { recursive: true, force: true })
  mkdirSync(directory, { recursive: true })
  const cells = {
    value: cell('value', Buffer.from('text'), ValueKind.text),
    expires: cell('expires', Buffer.from([1, 2]), ValueKind.bytes, FAR_MS),
    deleted: cell('deleted', undefined, 0),
  }
  const { hset } = types('hash')
  const { rpush } = types('list')
  const { sadd } = types('set')
  const { zadd } = types('sorted-set')
  const { xadd } = types('stream')
  const scores = [
    { member: Buffer.from('b'), score: 1.5 },
    { member: Buffer.from('a'), score: 2 },
  ]
  const values = {
    hash: hset(undefined, texts('b', '2', 'a', '1')).next,
    list: rpush(undefined, texts('b', 'a', 'b')).next,
    set: sadd(undefined, texts('b', 'a')).next,
    sortedSet: zadd(undefined, scores).next,
    stream: xadd(undefined, { ms: 5n, sequence: 1n }, texts('a', '1'), 0).next,
  }
  const hex = Object.entries(values).map(([name, bytes]) => [name, bytes.toString('hex')])
  const { disk } = nodePorts()
  const { Promises } = replica('promises')
  const { PromiseLog } = replica('promise-log')
  const log = await PromiseLog.open(disk, join(directory, 'promises'), new Promises(), true)
  const promise = { partition: 7, hash: 0, key: Buffer.from('promised'), madeMs: 0 }
  for (const ballot of [STAMP.replace(/ff$/, '00'), STAMP]) {
    await log.keep({ ...promise, ballot: Buffer.from(ballot, 'hex') })
  }
  await log.close()
  const done = record.done.map((each) => ({ ...each, result: each.result.toString('hex') }))
  const expected = { stamp: STAMP, record: { ...record, done }, farMs: FAR_MS, cells }
  writeFileSync(
    join(directory, 'expected.json'),
    `${JSON.stringify({ ...expected, values: Object.fromEntries(hex) })}\n`,
  )
}

void main()
