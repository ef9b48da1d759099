import type { ConfigFiles } from '@cassiopeia/env'
import type { Program } from './program'
import type { RenderBlocker } from './rollout'
import type { Change, Origin, Target } from './target'
import type { Turns } from './turns'
import { VERDICT_KEYS_MAX, type Verdict, valueChanges } from './verdict'

/**
 * Replaces a configuration file, and puts the old one back if the program that reads the file
 * rejects the new one. The user may give a *check*, which validates the new text, and a *probe*,
 * which tests whether the running program is healthy.
 *
 *     prepare -> [checking] -> reloading -> done
 *                    |             |
 *                    |             +-> restoring -> done
 *                    +-> done
 *
 * Each step is saved before it begins and may be repeated, so `finish` continues after a crash.
 *
 * - prepare: the new text and a copy of the old one are written beside the file. If the check's
 *   command takes a path as $FILE, the check runs now.
 * - checking: only for a check such as `nginx -t`, which reads the real path. The new text is put
 *   there while the check runs. Only in this step does the file contain unchecked text, so a second
 *   process stands by to restore the old text if this process dies. Rejected: a private mount,
 *   which would hide the new text from other programs, but needs Linux and root.
 * - reloading: the new text is put in place, the program reloads, and the probe watches the
 *   program.
 * - restoring: the old text is put back, and the program reloads again.
 *
 * If the probe fails, the host may publish a *verdict*, which blocks the change on all hosts. The
 * host does so only if the data is to blame: the file's template is unchanged, and the probe passed
 * with the old file, either before the change or after the restore.
 */
export class Installer {
  private onPlaced: (() => Promise<void>) | undefined

  /** @param onVerdict Called when a new verdict has been saved. */
  constructor(
    private readonly target: Target,
    private readonly program: Program,
    private readonly turns: Turns,
    private readonly files: ConfigFiles,
    private readonly host: string,
    private readonly onVerdict: () => void,
  ) {}

  /**
   * @param onPlaced Awaited once the text is at the file's path, before a command reads it there.
   * @returns the failure, if any.
   * @throws an I/O error; the caller must then call `finish`.
   */
  async install(
    text: string,
    origin: Origin,
    onPlaced?: () => Promise<void>,
  ): Promise<RenderBlocker | undefined> {
    this.onPlaced = onPlaced
    const { target, program, turns } = this
    const check = () => this.prepareAndCheck(text, origin)
    const failure =
      (await (program.checksInPlace ? turns.check(check) : check())) ?? (await this.finish())
    const { good, owesReload } = target.state
    const isDown = failure?.kind === 'reload' && owesReload
    // An empty file may exist only to set the mode or owner. The program cannot start with it.
    if (isDown && good === undefined && (await target.read())?.length === 0) {
      await target.prepare(text)
      await target.advance()
      await target.save({ good: origin })
      await target.tidy()
    }
    return failure
  }

  /** Completes the change that has begun, if there is one. @returns what has failed. */
  finish(): Promise<RenderBlocker | undefined> {
    const reloads = (this.target.state.change?.step ?? 'checking') !== 'checking'
    return reloads ? this.turns.apply(() => this.resume()) : this.resume()
  }

  async reloadAgain(): Promise<RenderBlocker | undefined> {
    const failure = await this.turns.apply(() => this.reloadProgram())
    if (failure === undefined) await this.target.save({ owesReload: false })
    return failure
  }

  private async prepareAndCheck(text: string, origin: Origin): Promise<RenderBlocker | undefined> {
    const { target, program } = this
    const [hadFile, probeFailure] = await Promise.all([target.prepare(text), program.probe()])
    const change: Change = {
      step: 'checking',
      origin,
      hadFile,
      wasWell: probeFailure === undefined,
    }
    const failure = await (program.checksInPlace
      ? this.checkInPlace(change)
      : program.check(target.newPath))
    if (failure === undefined) await target.save({ change: { ...change, step: 'reloading' } })
    else await this.resume()
    return failure
  }

  private async resume(): Promise<RenderBlocker | undefined> {
    const { target } = this
    const { change } = target.state
    let failure: RenderBlocker | undefined
    if (change?.step === 'checking') {
      await target.restore(change.hadFile)
      await target.save({ change: undefined })
    }
    if (change?.step === 'reloading') failure = await this.reload(change)
    if (change?.step === 'restoring') await this.restore(change)
    await target.tidy()
    return failure
  }

  private async checkInPlace(change: Change): Promise<RenderBlocker | undefined> {
    const { target } = this
    await target.save({ change })
    const backup = change.hadFile ? target.oldPath : undefined
    const cancel = await this.files.restoreAtDeath(target.path, backup, target.isInPlace)
    try {
      await target.advance()
      await this.onPlaced?.()
      const failure = await this.program.check(target.path)
      if (failure !== undefined) await target.restore(change.hadFile)
      return failure
    } finally {
      await cancel()
    }
  }

  private async reload(change: Change): Promise<RenderBlocker | undefined> {
    const { target } = this
    try {
      await target.advance()
    } catch (error) {
      // The write may fail permanently, and must not block the next change. If the text is still at
      // `newPath`, the program has not reloaded. The step is then set back to 'checking', which
      // makes `finish` undo the change.
      const isPending = (await target.read(target.newPath)) !== undefined
      if (isPending) await target.save({ change: { ...change, step: 'checking' } })
      throw error
    }
    if (!this.program.checksInPlace) await this.onPlaced?.()
    const failure = (await this.reloadProgram()) ?? (await this.observe())
    // If there was no file before, the new one stays: the program may need one to start.
    if (failure === undefined || !change.hadFile) {
      const owesReload = failure?.kind === 'reload'
      await target.save({ good: change.origin, change: undefined, owesReload })
      return failure
    }
    const verdict = failure.kind === 'probe' ? this.verdictOn(change, failure) : undefined
    await target.save({ change: { ...change, step: 'restoring' } })
    if (change.wasWell) await this.saveVerdict(verdict)
    await this.restore(change)
    if (verdict && !change.wasWell && !(await this.observe())) await this.saveVerdict(verdict)
    return failure
  }

  private async restore({ hadFile }: Change): Promise<void> {
    await this.target.restore(hadFile)
    const failure = await this.reloadProgram()
    await this.target.save({ change: undefined, owesReload: failure !== undefined })
  }

  private reloadProgram(): Promise<RenderBlocker | undefined> {
    return this.turns.reload(() => this.program.reload())
  }

  private observe(): Promise<RenderBlocker | undefined> {
    return this.turns.observe(() => this.program.observe())
  }

  private verdictOn({ origin }: Change, { message }: RenderBlocker): Verdict | undefined {
    const { good } = this.target.state
    if (good?.template !== origin.template) return undefined
    const all = [...valueChanges(new Map(origin.data), new Map(good.data))]
    const changes = all.slice(0, VERDICT_KEYS_MAX)
    if (changes.length === 0) return undefined
    return { host: this.host, template: origin.template, changes, reason: message }
  }

  private async saveVerdict(verdict: Verdict | undefined): Promise<void> {
    if (verdict === undefined) return
    await this.target.save({ verdict })
    this.onVerdict()
  }
}
