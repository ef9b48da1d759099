import type { Ports, Timer } from '@cassiopeia/env'
import type { CheckStatus } from '../checks/check'
import type { LocalServices } from './local-services'
import { SavedFile } from './saved-file'

/** A program's report to its ttl check. `atMs` is wall-clock time, which survives a restart. */
type SavedReport = readonly [checkId: string, status: CheckStatus, output: string, atMs: number]

/** A report that changes no status is saved after this delay, so that reports share a write. */
const SAME_STATUS_MS = 1_000
/** Keeps the file of saved reports small, because that file is always written as a whole. */
const OUTPUT_CHARACTERS_MAX = 256
const STATUSES: readonly unknown[] = ['passing', 'warning', 'critical']

/**
 * Saves the last report to each ttl check in a file, so that after a restart the report stays valid
 * for the rest of its TTL. A report that changes the status is saved before it is answered. So a
 * crash loses only renewals, which at worst makes a check expire early.
 */
export class SavedReports {
  private readonly file: SavedFile
  private timer: Timer | undefined

  /** @param path Undefined: nothing is saved. */
  constructor(
    private readonly services: LocalServices,
    private readonly ports: Pick<Ports, 'clock' | 'timers' | 'disk' | 'logger'>,
    private readonly path: string | undefined,
  ) {
    this.file = new SavedFile(ports, path, 'reports to ttl checks', () => this.contents())
  }

  /** Resolves when all changes of a status are in the file. */
  get written(): Promise<void> {
    return this.file.written
  }

  /** Restores the saved reports, and starts saving new ones. Call it once all checks exist. */
  async load(): Promise<void> {
    const { path, services, ports } = this
    if (path === undefined) return
    const monitors = services.allMonitors()
    try {
      const saved = JSON.parse(String(await ports.disk.readFile(path)))
      for (const [id, status, output, atMs] of saved.reports as SavedReport[]) {
        if (!STATUSES.includes(status) || !Number.isFinite(atMs)) continue
        // If the clock was set back, the report gets its full TTL, but no more.
        const ageMs = Math.max(0, ports.clock.wallMs() - atMs)
        for (const each of monitors) {
          if (each.check.id === id) each.report({ status, output: String(output) }, ageMs)
        }
      }
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException
      if (code !== 'ENOENT') ports.logger.warn('ignored the saved reports', { path, message })
    }
    services.onReport = (isChange) => (isChange ? this.save() : this.saveSoon())
    if (monitors.some(({ reportAgeMs }) => reportAgeMs !== undefined)) this.saveSoon()
  }

  /** Writes what is not in the file yet. Call it before the checks are removed. */
  close(): Promise<void> {
    this.services.onReport = undefined
    if (this.timer !== undefined) this.save()
    return this.written
  }

  private saveSoon(): void {
    this.timer ??= this.ports.timers.after(SAME_STATUS_MS, () => this.save())
  }

  private save(): void {
    this.timer?.cancel()
    this.timer = undefined
    void this.file.save()
  }

  private contents(): object {
    const nowMs = this.ports.clock.wallMs()
    const reports = this.services.allMonitors().flatMap((monitor): SavedReport[] => {
      const { check, status, output, reportAgeMs } = monitor
      if (reportAgeMs === undefined) return []
      const atMs = Math.floor(nowMs - reportAgeMs)
      return [[check.id, status!, output.slice(0, OUTPUT_CHARACTERS_MAX), atMs]]
    })
    return { reports }
  }
}
