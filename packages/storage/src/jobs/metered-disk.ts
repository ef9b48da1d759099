import type { DiskFile } from '@cassiopeia/env'
import { ForwardingDisk } from '../forwarding-disk'

/** A disk that counts the bytes that are read from its files and appended to them. */
export class MeteredDisk extends ForwardingDisk {
  bytesRead = 0
  bytesWritten = 0

  async open(path: string, mode: 'read' | 'append' | 'create'): Promise<DiskFile> {
    return new MeteredFile(this, await this.disk.open(path, mode))
  }

  openSync(path: string): DiskFile {
    return new MeteredFile(this, this.disk.openSync(path))
  }

  override async readFile(path: string): Promise<Buffer> {
    const bytes = await this.disk.readFile(path)
    this.bytesRead += bytes.length
    return bytes
  }
}

class MeteredFile implements DiskFile {
  constructor(
    private readonly meter: MeteredDisk,
    private readonly file: DiskFile,
  ) {}

  size(): Promise<number> {
    return this.file.size()
  }

  append(buffers: readonly Buffer[]): Promise<void> {
    for (const { length } of buffers) this.meter.bytesWritten += length
    return this.file.append(buffers)
  }

  appendSync(buffers: readonly Buffer[]): void {
    for (const { length } of buffers) this.meter.bytesWritten += length
    this.file.appendSync(buffers)
  }

  preallocate(length: number): Promise<void> {
    return this.file.preallocate(length)
  }

  async read(target: Buffer, offset: number): Promise<number> {
    const filled = await this.file.read(target, offset)
    this.meter.bytesRead += filled
    return filled
  }

  readSync(target: Buffer, offset: number): number {
    const filled = this.file.readSync(target, offset)
    this.meter.bytesRead += filled
    return filled
  }

  sync(): Promise<void> {
    return this.file.sync()
  }

  truncate(length: number): Promise<void> {
    return this.file.truncate(length)
  }

  close(): Promise<void> {
    return this.file.close()
  }
}
