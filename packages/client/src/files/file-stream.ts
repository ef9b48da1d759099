// biome-ignore lint/style/noRestrictedImports: a stream reaches nothing outside by itself.
import { Readable } from 'node:stream'

/**
 * A file's content as a Node stream, for `pipe`, `pipeline` and web frameworks. It is also a
 * generator: `next`, `return` and `throw` work, and `for await` yields Buffers. Nothing is fetched
 * before you read.
 */
export interface FileStream extends Readable, AsyncGenerator<Buffer, void> {
  /** Yields the content in portions. */
  [Symbol.asyncIterator](): AsyncGenerator<Buffer, void>
  /** Stops reading, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>
}

const DONE: IteratorReturnResult<undefined> = Object.freeze({ done: true, value: undefined })

/** A `FileStream` over a generator. The stream reads ahead by one Buffer. */
class GeneratorStream extends Readable implements FileStream {
  /** Created when the stream is first iterated. */
  private portions: AsyncGenerator<Buffer, void> | undefined
  private hasReturned = false

  constructor(private readonly source: AsyncGenerator<Buffer, void>) {
    super()
  }

  override _read(): void {
    this.source.next().then(
      ({ done, value }) => this.push(done ? null : value),
      (error: Error) => this.destroy(error),
    )
  }

  override _destroy(error: Error | null, callback: (error?: Error | null) => void): void {
    // Closing the source may need an answer from the nodes. The stream does not wait for it.
    this.source.return().catch(() => {})
    // An 'error' event without a listener would end the process. If nothing reads this stream, the
    // error does not matter.
    const isUnread = ['error', 'data', 'readable'].every((name) => this.listenerCount(name) === 0)
    if (isUnread) this.on('error', () => {})
    callback(error)
  }

  override [Symbol.asyncIterator](): AsyncGenerator<Buffer, void> {
    return this
  }

  next(): Promise<IteratorResult<Buffer, void>> {
    if (this.hasReturned) return Promise.resolve(DONE)
    this.portions ??= super[Symbol.asyncIterator]() as AsyncGenerator<Buffer, void>
    return this.portions.next()
  }

  async return(): Promise<IteratorResult<Buffer, void>> {
    this.hasReturned = true
    await this.portions?.return()
    this.destroy()
    return DONE
  }

  async throw(error: unknown): Promise<IteratorResult<Buffer, void>> {
    await this.return()
    throw error
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    await this.return()
  }
}

/** @param source Closed when the stream is destroyed. */
export function streamOf(source: AsyncGenerator<Buffer, void>): FileStream {
  return new GeneratorStream(source)
}
