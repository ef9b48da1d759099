import { Encoded, PackedStrings, type RespReply as Reply, replyBytes } from '@cassiopeia/protocol'

/** Strings are encoded in runs of this many. The number is even, so no map entry is split. */
const RUN_STRINGS = 1_024
const CR = 13

/**
 * Collects a reply of any number of strings. A long reply is encoded as it grows, because each
 * Buffer has over a hundred bytes of overhead, and keeps alive the page that it is a view of.
 */
export class StringsReply {
  private readonly runs: Encoded[] = []
  private strings: Buffer[] = []
  private count = 0

  constructor(private readonly shape: PackedStrings['shape']) {}

  /** @param string Must not change until `finish`. The keys and values of a map alternate. */
  add(string: Buffer): void {
    if (this.strings.length === RUN_STRINGS) this.encodeRun()
    this.strings.push(string)
    this.count += 1
  }

  finish(): Reply {
    if (this.runs.length === 0) return shaped(this.shape, this.strings)
    this.encodeRun()
    return new PackedStrings(this.shape, this.count, this.runs)
  }

  private encodeRun(): void {
    replyBytes.begin(Infinity)
    for (const string of this.strings) replyBytes.bulk(string)
    this.runs.push(new Encoded(replyBytes.take()!))
    this.strings = []
  }
}

/** Decodes a packed reply into one Buffer per string, which is the form that scripts need. */
export function unpacked(reply: Reply): Reply {
  if (!(reply instanceof PackedStrings)) return reply
  const strings: Buffer[] = []
  for (const { bytes } of reply.replies) {
    for (let at = 0; at < bytes.length; ) {
      const lineEnd = bytes.indexOf(CR, at)
      const end = lineEnd + 2 + Number(bytes.toString('latin1', at + 1, lineEnd))
      strings.push(bytes.subarray(lineEnd + 2, end))
      at = end + 2
    }
  }
  return shaped(reply.shape, strings)
}

function shaped(shape: PackedStrings['shape'], strings: readonly Buffer[]): Reply {
  if (shape !== 'map') return shape === 'set' ? new Set(strings) : strings
  const map = new Map<Buffer, Buffer>()
  for (let i = 0; i < strings.length; i += 2) map.set(strings[i]!, strings[i + 1]!)
  return map
}
