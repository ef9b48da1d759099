// Writes a stream with a consumer group as it is stored: `groups.json`. Run it once for a new format, after npm run build.
const { writeFileSync } = require('node:fs')
const { join } = require('node:path')
const types = (name) => require(`../../packages/collections/dist/${name}`)
const { xadd } = types('stream')
const { createGroup, findGroup } = types('stream-groups')

const text = (value) => Buffer.from(value)
const DELIVERED_MS = Date.UTC(2026, 0, 1)

let stream = createGroup(undefined, text('workers'), undefined).next
for (const [ms, value] of ['1', '2', '3'].entries()) {
  stream = xadd(stream, { ms: BigInt(ms + 5) }, [text('a'), text(value)], 0).next
}
stream = findGroup(stream, text('workers')).readNew(text('ann'), 2, true, DELIVERED_MS).next
const file = join(__dirname, 'groups.json')
writeFileSync(file, `${JSON.stringify({ stream: stream.toString('hex') })}\n`)
