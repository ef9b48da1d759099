import { type Disk, unlessMissing } from '@cassiopeia/env'
import { linkOrCopy, removeIfThere, syncDirectory } from '@cassiopeia/storage'

/** An operator creates this file to make one start trust whatever can be read. */
export const ACCEPT_FILE = 'accept-damage'
/** Once the data is whole again, the newest files that fit into these limits are kept. */
const BYTES_MAX = 1024 ** 3
const FILES_MAX = 256
export const SET_ASIDE = /\.damaged-(\d+)$/
const FOLDERS = ['', '/commit-log', '/tables'] as const

/**
 * Keeps damaged files as `NAME.damaged-TIME`. They stay in their folders, since these may be mount
 * points.
 */
export class SetAside {
  private readonly linked = new Set<string>()

  constructor(
    private readonly disk: Disk,
    private readonly directory: string,
    private readonly wallMs: number,
  ) {}

  /** Durably renames the chosen files of a folder, the last name first. */
  async move(folder: (typeof FOLDERS)[number], isChosen: (name: string) => boolean): Promise<void> {
    const path = this.directory + folder
    const names = (await this.list(folder)).filter(
      (name) => !SET_ASIDE.test(name) && isChosen(name),
    )
    for (const name of names.sort().reverse()) {
      await this.disk.rename(`${path}/${name}`, this.pathFor(`${path}/${name}`))
    }
    if (names.length > 0) await syncDirectory(this.disk, path)
  }

  /** Keeps the files with damaged blocks, which a compaction deletes after their repair. */
  async link(paths: readonly string[]): Promise<void> {
    for (const path of paths) {
      if (this.linked.has(path)) continue
      this.linked.add(path)
      await unlessMissing(linkOrCopy(this.disk, path, this.pathFor(path)))
    }
  }

  /** Deletes the files that exceed the limits. */
  async trim(bytesMax: number = BYTES_MAX): Promise<void> {
    const paths: string[] = []
    for (const folder of FOLDERS) {
      const names = (await this.list(folder)).filter((name) => SET_ASIDE.test(name))
      paths.push(...names.map((name) => `${this.directory}${folder}/${name}`))
    }
    const timeOf = (path: string) => Number(SET_ASIDE.exec(path)![1])
    let [files, bytes] = [0, 0]
    for (const path of paths.sort((a, b) => timeOf(b) - timeOf(a))) {
      const file = await this.disk.open(path, 'read')
      const size = await file.size().finally(() => file.close())
      if (files === FILES_MAX || bytes + size > bytesMax) await removeIfThere(this.disk, path)
      else [files, bytes] = [files + 1, bytes + size]
    }
  }

  private async list(folder: string): Promise<string[]> {
    return (await unlessMissing(this.disk.list(this.directory + folder))) ?? []
  }

  private pathFor(path: string): string {
    return `${path}.damaged-${Math.max(0, Math.floor(this.wallMs))}`
  }
}
