import {
  CassioError,
  RESTORE_SILENCE_MS,
  type RestoreAnswer,
  type RestoreRecord,
} from '@cassiopeia/protocol'

/**
 * How long an interrupted partial restore can be continued. After that, a relative time such as
 * `--at 10m` means a different backup, and the keys that were already restored may be gone again.
 */
const PARTIAL_KEPT_MS = 3_600_000
/**
 * How long the saved position of an interrupted full restore is trusted. After that, programs may
 * be using the cluster, so the restore starts over and compares everything. With `--once`, such a
 * late run is refused if the cluster has data. An automated job retries within minutes, so a late
 * run is a new job (after an upgrade, for example), which cannot ask the user what to do.
 */
const FULL_KEPT_MS = 2 * 3_600_000

/** The `request` of a record that was cancelled, and stays until its last writes have ended. */
export const CANCELLED = 'cancelled'

export interface StartFacts {
  /** The cluster's records of earlier and running restores. */
  readonly known: RestoreAnswer
  /** The hash of this run's request. */
  readonly request: string
  readonly isFull: boolean
  /** `--once`: the restore may run only on a new cluster. */
  readonly isOnce: boolean
  readonly hasData: boolean
}

export type Start =
  /** With `--once`: a restore has already ended in this cluster. */
  | { readonly do: 'nothing'; readonly ended: RestoreRecord }
  | { readonly do: 'continue'; readonly record: RestoreRecord }
  /** Resumes the recorded restore, but reads its backup again from the beginning. */
  | { readonly do: 'repeat'; readonly record: RestoreRecord }
  | { readonly do: 'begin' }
  /** Begins unrecorded: the cluster records only one partial restore, and another is running. */
  | { readonly do: 'begin-unrecorded' }

/**
 * Decides how a run begins. Pure.
 * @throws CassioError CASSIO_REFUSED.
 */
export function chooseStart({ known, request, isFull, isOnce, hasData }: StartFacts): Start {
  const record = isFull ? known.fullRestore : known.partialRestore
  if (isOnce && record?.isEnded === true) return { do: 'nothing', ended: record }
  if (record?.isEnded === false && record.request !== CANCELLED) {
    const silentMs = known.nowMs - record.activeAtMs
    if (isFull && record.request === request && silentMs >= FULL_KEPT_MS) {
      if (!isOnce || !hasData) return { do: 'repeat', record }
      const message = 'the restore stopped hours ago, and the cluster may be in use since'
      const advice = 'To continue it, restore without --once. To end it: cassio restore --cancel'
      throw new CassioError('CASSIO_REFUSED', message, { advice })
    }
    if (record.request === request && (isFull || silentMs < PARTIAL_KEPT_MS)) {
      return { do: 'continue', record }
    }
    if (silentMs < RESTORE_SILENCE_MS) {
      if (!isFull) return { do: 'begin-unrecorded' }
      const message = `another restore, from ${record.from}, was running a moment ago`
      const advice = 'Wait for its end, or end it with: cassio restore --cancel'
      throw new CassioError('CASSIO_REFUSED', message, { advice })
    }
  }
  if (!isOnce || !hasData) return { do: 'begin' }
  const advice = 'To replace its data by the backup, restore without --once.'
  throw new CassioError('CASSIO_REFUSED', 'the cluster has data: nothing was restored', { advice })
}
