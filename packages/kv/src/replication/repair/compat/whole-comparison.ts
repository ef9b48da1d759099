import { invariant } from '@cassiopeia/protocol'
import { DIGEST_BYTES } from '@cassiopeia/storage'
import { PagedComparison } from '../paged-comparison'
import { PairedCopy } from '../paired-copy'
import type { Participant } from '../repair-calls'
import { type Comparison, DAMAGED, type RepairContext, type Work } from '../repair-context'

/**
 * The repair comparison that all releases support, used below `FeatureLevel.partialRepair`. Each
 * replica flushes and hashes whole partitions, unless it has cached their root hashes.
 */
export class WholeComparison implements Comparison {
  /** The partitions that differ, each with the replicas that differ from this node. */
  private readonly differing = new Map<Work, readonly Participant[]>()

  /** @param paging The replicas that can list keys with cells newer than the repair cutoff. */
  constructor(
    private readonly context: RepairContext,
    private readonly paging: ReadonlySet<Participant>,
  ) {}

  async compare(works: readonly Work[]): Promise<Work[]> {
    const { context, differing } = this
    const roots = await this.roots(works)
    differing.clear()
    for (const work of context.unblocked(works)) {
      const mine = roots.get(context.own)?.get(work)
      invariant(mine !== undefined, 'a partition without a root is blocked')
      const from = work.others.filter((other) => !roots.get(other)!.get(work)!.equals(mine))
      work.isCopied = false
      if (from.length === 0) continue
      differing.set(work, from)
      context.noteDiffered(work)
    }
    const equal = context.unblocked(works).filter((work) => !differing.has(work))
    if (context.plan.complete) await this.copyLater(equal)
    return works.filter((work) => differing.has(work) || work.isCopied)
  }

  async mend(): Promise<void> {
    await new PairedCopy(this.context).copyAll(this.differing)
  }

  /**
   * Compares the keys with a cell newer than the cutoff, which root hashes leave out: see
   * `proof-rule.ts`. Releases up to 0.3.0 cannot list these keys, so this step is skipped with
   * them.
   */
  private async copyLater(equal: readonly Work[]): Promise<void> {
    const { context, paging } = this
    const able = equal.filter((work) => context.replicasOf(work).every((each) => paging.has(each)))
    await new PagedComparison(context, 'later').compare(able)
  }

  private async roots(works: readonly Work[]): Promise<Map<Participant, Map<Work, Buffer>>> {
    const { context } = this
    const { epoch } = context.plan
    const roots = new Map<Participant, Map<Work, Buffer>>()
    await context.askAll(works, async (participant, mine) => {
      const partitions = mine.map(({ partition }) => partition)
      const provenMs = mine.map((work) => work.provenMs)
      const call = { epoch, partitions, ...context.limits, provenMs }
      const digested = await participant.peer.digests(call)
      const of = new Map<Work, Buffer>()
      mine.forEach((work, i) => {
        of.set(work, digested.roots.subarray(i * DIGEST_BYTES, (i + 1) * DIGEST_BYTES))
        if (digested.damaged.includes(work.partition)) {
          context.block(work, participant, DAMAGED)
        }
      })
      roots.set(participant, of)
    })
    return roots
  }
}
