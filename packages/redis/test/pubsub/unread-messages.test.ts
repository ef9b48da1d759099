import { messageOf, UnreadMessages } from '../../src/pubsub/unread-messages'

const MIB = 1024 * 1024
const BYTES = Buffer.alloc(MIB)

class Reader {
  outputBytes = 0
  isDropped = false

  writeToSocket(): void {}

  onStalled(): void {
    this.isDropped = true
  }
}

function publish(unread: UnreadMessages, readers: readonly Reader[], bytes = BYTES): void {
  const message = messageOf(bytes)
  for (const reader of readers.filter(({ isDropped }) => !isDropped)) {
    reader.outputBytes += bytes.length
    unread.add(reader, message)
  }
}

describe('unread messages', () => {
  test('unread messages: large ones for many subscribers: each counts once, until all have read it', () => {
    const unread = new UnreadMessages(32 * MIB)
    const readers = Array.from({ length: 200 }, () => new Reader())
    for (let i = 0; i < 10; i += 1) publish(unread, readers)
    expect([unread.bytes, readers.some(({ isDropped }) => isDropped)]).toEqual([10 * MIB, false])
    for (const reader of readers.slice(1)) unread.forget(reader)
    readers[0]!.outputBytes = 2.5 * MIB
    expect([unread.settle(readers[0]!), unread.bytes]).toEqual([3 * MIB, 3 * MIB])
  })

  test.each([MIB, 1024])(
    'unread messages: of %i bytes, above the limit: only the slowest is dropped',
    (size) => {
      const unread = new UnreadMessages(32 * MIB)
      const [slow, quick] = [new Reader(), new Reader()]
      for (let sent = 0; sent < 40 * MIB; sent += size) {
        quick.outputBytes = 0
        publish(unread, [slow, quick], BYTES.subarray(0, size))
        if (unread.bytes > 32 * MIB) throw new Error(`${unread.bytes} bytes are unread`)
      }
      expect([slow.isDropped, quick.isDropped]).toEqual([true, false])
    },
  )
})
