import { bytesOf, groupsOf, PAGE_ITEMS } from '@cassiopeia/backup'
import { type StoredGroup, storedStream, storedStreamWithGroups } from '@cassiopeia/collections'
import type { RedisCaller, Reply } from './connection'

type StreamId = StoredGroup['lastId']
type Entries = Parameters<typeof storedStream>[1]
type Head = Parameters<typeof storedStreamWithGroups>[0]

const ID_PART_MAX = 2n ** 64n - 1n
const NO_ID: StreamId = Object.freeze({ ms: 0n, sequence: 0n })

/** Reads a Redis stream with its consumer groups, either whole or in pages. */
export class SourceStream {
  constructor(
    private readonly source: RedisCaller,
    private readonly key: Buffer,
  ) {}

  /** Returns the stream as one value. */
  async whole(): Promise<Buffer> {
    const [{ head, hasGroups }, entries] = await Promise.all([this.info(), this.entries(NO_ID)])
    // An entry may have been added between the two replies.
    const lastId = higherOf(head.lastId, entries.at(-1)?.id)
    if (!hasGroups) return storedStream(lastId, entries)
    const groups: StoredGroup[] = []
    for (const group of await this.groups()) {
      const pending: StoredGroup['pending'][number][] = []
      const consumers = await this.consumers(group.name)
      for await (const part of this.pending(group.name, consumers)) pending.push(...part)
      groups.push({ ...group, consumers, pending })
    }
    return storedStreamWithGroups({ ...head, lastId }, entries, groups)
  }

  /**
   * Yields pages: first the entries up to the current last id, then the consumer groups.
   * @param size Returns how many entries to ask for next, given the previous page.
   */
  async *pages(size: (page?: Buffer, count?: number) => number): AsyncGenerator<Buffer, void> {
    const { head, hasGroups } = await this.info()
    let from: StreamId | undefined = NO_ID
    for (let count = size(); from !== undefined; ) {
      const entries: Entries = await this.entries(from, head.lastId, count)
      from = entries.length < count ? undefined : idAfter(entries.at(-1)!.id)
      for (const group of groupsOf(entries, ({ fields }) => bytesOf(fields))) {
        const page = storedStreamWithGroups(head, group, [])
        count = size(page, group.length)
        yield page
      }
    }
    // Always yield a page with the metadata, because the stream may have no entries.
    yield storedStreamWithGroups(head, [], [])
    for (const group of hasGroups ? await this.groups() : []) {
      const pageOf = (parts: Pick<StoredGroup, 'consumers' | 'pending'>) =>
        storedStreamWithGroups(head, [], [{ ...group, ...parts }])
      const all = await this.consumers(group.name)
      for (let at = 0; at === 0 || at < all.length; at += PAGE_ITEMS) {
        yield pageOf({ consumers: all.slice(at, at + PAGE_ITEMS), pending: [] })
      }
      for await (const part of this.pending(group.name, all)) {
        // A page lists only the consumers that own its pending entries, so renumber the owners.
        const owners = [...new Set(part.map(({ owner }) => owner))]
        const numbers = new Map(owners.map((owner, number) => [owner, number]))
        const pending = part.map((each) => ({ ...each, owner: numbers.get(each.owner)! }))
        yield pageOf({ consumers: owners.map((owner) => all[owner]!), pending })
      }
    }
  }

  /** Before version 7.0 Redis has neither `entries-added` nor `max-deleted-entry-id`. */
  private async info(): Promise<{ head: Head; hasGroups: boolean }> {
    const facts = factsOf(await this.source.call('XINFO', 'STREAM', this.key))
    const head = {
      lastId: streamId(facts.get('last-generated-id')),
      added: BigInt((facts.get('entries-added') ?? facts.get('length')) as number),
      deletedId: streamId(facts.get('max-deleted-entry-id') ?? '0-0'),
    }
    return { head, hasGroups: (facts.get('groups') as number) > 0 }
  }

  private async entries(from: StreamId, to?: StreamId, count?: number): Promise<Entries> {
    const limit = count === undefined ? [] : ['COUNT', String(count)]
    const range = [idText(from), to === undefined ? '+' : idText(to)]
    const found = await this.source.call('XRANGE', this.key, ...range, ...limit)
    return (found as [Buffer, Buffer[]][]).map(([id, fields]) => ({ id: streamId(id), fields }))
  }

  private async groups(): Promise<Omit<StoredGroup, 'consumers' | 'pending'>[]> {
    const found = (await this.source.call('XINFO', 'GROUPS', this.key)) as Reply[]
    return found.map(factsOf).map((facts) => ({
      name: facts.get('name') as Buffer,
      lastId: streamId(facts.get('last-delivered-id')),
      entriesRead: BigInt((facts.get('entries-read') ?? -1) as number),
    }))
  }

  private async consumers(group: Buffer): Promise<StoredGroup['consumers'][number][]> {
    const found = (await this.source.call('XINFO', 'CONSUMERS', this.key, group)) as Reply[]
    return found.map(factsOf).map((facts) => ({
      name: facts.get('name') as Buffer,
      seenMs: timeBefore(facts.get('idle') as number),
    }))
  }

  /** Yields a group's pending entries in pages. Appends any new consumers to `consumers`. */
  private async *pending(
    group: Buffer,
    consumers: StoredGroup['consumers'][number][],
  ): AsyncGenerator<StoredGroup['pending'], void> {
    const numbers = new Map(consumers.map(({ name }, number) => [name.toString('latin1'), number]))
    const numberOf = (name: Buffer): number => {
      const id = name.toString('latin1')
      if (!numbers.has(id)) numbers.set(id, consumers.push({ name, seenMs: timeBefore(0) }) - 1)
      return numbers.get(id)!
    }
    for (let from: StreamId | undefined = NO_ID; from !== undefined; ) {
      const range = [idText(from), '+', String(PAGE_ITEMS)]
      const found = await this.source.call('XPENDING', this.key, group, ...range)
      const part = (found as [Buffer, Buffer, number, number][]).map(
        ([id, name, idleMs, times]) => ({
          id: streamId(id),
          deliveredMs: timeBefore(idleMs),
          times: BigInt(times),
          owner: numberOf(name),
        }),
      )
      if (part.length > 0) yield part
      from = part.length < PAGE_ITEMS ? undefined : idAfter(part.at(-1)!.id)
    }
  }
}

/** Reads a reply in which names and values alternate. */
function factsOf(reply: Reply): ReadonlyMap<string, Reply> {
  const parts = reply as readonly Reply[]
  return new Map(parts.flatMap((name, i) => (i % 2 === 0 ? [[String(name), parts[i + 1]!]] : [])))
}

/** Converts an age, as Redis reports it, to a time on this machine's clock. */
function timeBefore(ageMs: number): number {
  return Math.max(0, Date.now() - ageMs)
}

function streamId(text: Reply | undefined): StreamId {
  const [ms, sequence] = String(text).split('-')
  return { ms: BigInt(ms!), sequence: BigInt(sequence!) }
}

function idText({ ms, sequence }: StreamId): string {
  return `${ms}-${sequence}`
}

/** Returns the next possible id; undefined if the given id is the highest possible one. */
function idAfter({ ms, sequence }: StreamId): StreamId | undefined {
  if (sequence < ID_PART_MAX) return { ms, sequence: sequence + 1n }
  return ms < ID_PART_MAX ? { ms: ms + 1n, sequence: 0n } : undefined
}

function higherOf(a: StreamId, b: StreamId = a): StreamId {
  return b.ms > a.ms || (b.ms === a.ms && b.sequence > a.sequence) ? b : a
}
