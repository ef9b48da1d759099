import type { Bucket, GetOptions, ListedObject } from '../bucket'
import { checkFolder, checkName, checkObject } from '../names'

/** An in-memory bucket for tests, which may change `objects` directly. */
export class MemoryBucket implements Bucket {
  readonly objects: Map<string, Buffer> = new Map()

  constructor(readonly address: string = 's3://memory') {}

  async put(name: string, bytes: Buffer): Promise<void> {
    checkObject(name, bytes)
    this.objects.set(name, Buffer.from(bytes))
  }

  async get(name: string, { range }: GetOptions = {}): Promise<Buffer | undefined> {
    checkName(name)
    const bytes = this.objects.get(name)
    return bytes && Buffer.from(bytes.subarray(range?.offset, range && range.offset + range.length))
  }

  async *list(folder: string): AsyncIterable<ListedObject> {
    checkFolder(folder)
    for (const [name, { length }] of [...this.objects]) {
      if (name.startsWith(folder)) yield { name, bytes: length }
    }
  }

  async *folders(folder: string): AsyncIterable<string> {
    const found = new Set<string>()
    for await (const { name } of this.list(folder)) {
      const end = name.indexOf('/', folder.length)
      if (end >= 0) found.add(name.slice(0, end + 1))
    }
    yield* found
  }

  async delete(name: string): Promise<void> {
    checkName(name)
    this.objects.delete(name)
  }
}
