import { CollectionDigest } from '@cassiopeia/backup'
import type { SourceCollection, SourceValue } from './source'

type Found = SourceValue | SourceCollection

interface StreamCopy {
  readonly digest: CollectionDigest
  readonly expiresAtMs: number | undefined
}

/**
 * What an import has last written for each stream. Redis reports no change of a consumer group,
 * such as XREADGROUP, XACK or XCLAIM, so the import finds these by comparing at its end.
 */
export class CopiedStreams {
  /** By the key as Latin-1. */
  private readonly copies = new Map<string, StreamCopy>()

  get size(): number {
    return this.copies.size
  }

  keys(): Buffer[] {
    return [...this.copies.keys()].map((key) => Buffer.from(key, 'latin1'))
  }

  lastCopyOf(key: Buffer): StreamCopy | undefined {
    return this.size === 0 ? undefined : this.copies.get(key.toString('latin1'))
  }

  forget(key: Buffer): void {
    if (this.size > 0) this.copies.delete(key.toString('latin1'))
  }

  /** Returns the value to copy in place of `read`. Call `onCopied` once the cluster has it. */
  track(key: Buffer, read: Found): { readonly found: Found; onCopied(): void } {
    if (read.type !== 'stream') return { found: read, onCopied: () => this.forget(key) }
    let digest = new CollectionDigest()
    const { expiresAtMs } = read
    const onCopied = () => void this.copies.set(key.toString('latin1'), { digest, expiresAtMs })
    if ('value' in read) {
      digest.add(read.value.bytes)
      return { found: read, onCopied }
    }
    const pages = async function* (): AsyncGenerator<Buffer> {
      digest = new CollectionDigest()
      for await (const page of read.pages()) {
        digest.add(page)
        yield page
      }
    }
    return { found: { ...read, pages }, onCopied }
  }
}

/** Reads a stream to its end. */
export async function digestOf(stream: Found): Promise<CollectionDigest> {
  const digest = new CollectionDigest()
  const pages = 'value' in stream ? [stream.value.bytes] : stream.pages()
  for await (const page of pages) digest.add(page)
  return digest
}
