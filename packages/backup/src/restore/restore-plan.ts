import { CassioError } from '@cassiopeia/protocol'
import type { PointName } from '../repository/names'
import type { Changes } from './changes'
import type { ReplicaFit } from './fit-replicas'
import type { LineFacts } from './propose-line'

/**
 * The questions that a restore has for its user. For each question, planning proposes an answer and
 * goes on with it, so that the user can decide on all of them together. Pure.
 */

export type Proposal =
  /** The repository has several lines. A line is the series of one cluster's backups. */
  | { readonly about: 'line'; readonly lines: readonly LineFacts[]; readonly proposed: LineFacts }
  /** The chosen point (backup) is later than the requested time by the backup process's clock. */
  | {
      readonly about: 'time'
      readonly doubted: PointName
      readonly runnerTimeMs: number
      readonly proposed: PointName
    }
  /** The point that was asked for is damaged. */
  | {
      readonly about: 'point'
      readonly damaged: PointName
      readonly damage: CassioError
      readonly proposed: PointName
    }
  /** The point lacks keyspaces that earlier points have. The proposal is to restore the rest. */
  | { readonly about: 'lacking'; readonly keyspaces: readonly LackingKeyspace[] }
  /** The cluster cannot replicate these keyspaces as the backup's settings say. */
  | { readonly about: 'replicas'; readonly fits: readonly ReplicaFit[] }

/** A point, with the value of `--cluster` that chooses its line. */
export interface LabeledPoint extends PointName {
  readonly label: string
}

export interface LackingKeyspace {
  readonly name: string
  /** The last point that has the keyspace. */
  readonly earlier: LabeledPoint
}

export interface RestorePlan {
  readonly proposals: readonly Proposal[]
  /** Present if the cluster has data or users that would change. */
  readonly changes?: Changes | undefined
}

/**
 * Runs all checks, so that the user learns of all refusals in one attempt.
 * @throws CassioError with the code of the first refusal, and the texts of all.
 */
export function checkAll(checks: readonly (() => void)[]): void {
  const errors = checks.flatMap((check) => {
    try {
      check()
      return []
    } catch (error) {
      if (error instanceof CassioError) return [error]
      throw error
    }
  })
  if (errors.length === 0) return
  if (errors.length === 1) throw errors[0]
  const numbered = (texts: string[]) => texts.map((text, i) => `(${i + 1}) ${text}`)
  const message = numbered(errors.map((error) => error.message)).join('; ')
  const advice = numbered(errors.map((error) => error.advice)).join(' ')
  throw new CassioError(errors[0]!.code, message, { advice })
}
