/**
 * `cassio restore --cancel`. The process of an unfinished restore may still be at work, so:
 *
 * 1. The command takes the record over, and marks it as cancelled. No run can continue it.
 * 2. It gives up the hidden tables, and waits until the former run's lease has ended (`run-lease`).
 * 3. It removes the record, and any hidden tables that the run has begun meanwhile.
 *
 * A new restore may take the record during step 2. That restore waits too, and step 3 spares it.
 */
import type { CallOptions, CassioClient } from '@cassiopeia/client'
import { type CassioError, EDIT_ID_BYTES, type RestoreAnswer } from '@cassiopeia/protocol'
import { CANCELLED } from './choose-start'
import { sendReport } from './restore-record'
import { awaitHandover, nameRun, type OnHandover } from './run-lease'
import { cancelFillings, presentFillings } from './table-choice'
import { type RestorePorts, Target } from './target'

const READ = Object.freeze({ action: 'read' } as const)
const SLOTS = ['fullRestore', 'partialRestore'] as const

/** Forgets all unfinished restores, and leaves the data as it is. @returns how many there were. */
export async function cancelRestores(
  client: CassioClient,
  ports: RestorePorts,
  options: CallOptions & { readonly onHandover?: OnHandover } = {},
): Promise<number> {
  const target = new Target(client, ports, options)
  const runs: string[] = []
  for (const slot of SLOTS) {
    const run = await markCancelled(target, slot)
    if (run !== undefined) runs.push(run)
  }
  const { epoch } = await sendReport(target, READ)
  const fillings = await cancelFillings(target, await presentFillings(target, epoch))
  if (runs.length === 0) return Math.sign(fillings)

  await awaitHandover(target, runs, options.onHandover)
  const known = await sendReport(target, READ)
  if (unfinishedIn(known).some((run) => runs.includes(run))) {
    const late = await presentFillings(target, known.epoch)
    const left = await sendReport(target, { action: 'cancel', runs })
    if (unfinishedIn(left).length === 0) await cancelFillings(target, late)
  }
  return runs.length
}

/** @returns the record's new run; undefined if there is no unfinished restore. */
async function markCancelled(
  target: Target,
  slot: (typeof SLOTS)[number],
): Promise<string | undefined> {
  const known = await sendReport(target, READ)
  let record = known[slot]
  while (record?.isEnded === false) {
    const { run: after, from, point, done } = record
    const run = nameRun(target.ports.random.bytes(EDIT_ID_BYTES).toString('hex'), record)
    const terms = { isFull: slot === 'fullRestore', after, wasUnfinished: true }
    const marked = { run, request: CANCELLED, from, point, done, position: '' }
    try {
      await sendReport(target, { action: 'begin', sinceEpoch: known.epoch, ...terms, ...marked })
      return run
    } catch (error) {
      if ((error as CassioError).code !== 'CASSIO_REFUSED') throw error
      // Another run may have taken over, or the restore may have ended.
      record = (await sendReport(target, READ))[slot]
      if (record?.run === after && !record.isEnded) throw error
    }
  }
  return undefined
}

function unfinishedIn(known: RestoreAnswer): string[] {
  return SLOTS.flatMap((slot) => (known[slot]?.isEnded === false ? [known[slot].run] : []))
}
