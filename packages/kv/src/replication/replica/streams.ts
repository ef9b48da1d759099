import { CassioError, type RepairPull } from '@cassiopeia/protocol'

/** Copies the tails of CQL partitions that are too large for a message: see `tail-streams.ts`. */
export interface Streams {
  /**
   * Resolves to the number of copied bytes once the target has the entries' cells.
   * @param route The seats of the source and the target; undefined for this node.
   * @param isWanted Once it returns false, the call fails. The stream goes on.
   * @throws SourceFailure, or another CassioError if the target has failed.
   */
  copy(
    route: { readonly from: number | undefined; readonly to: number | undefined },
    cut: Omit<RepairPull, 'from' | 'id'>,
    isWanted?: () => boolean,
  ): Promise<number>
}

/** A stream has failed because of its source, and not of its target. */
export class SourceFailure extends CassioError {
  static of({ code, message }: CassioError): SourceFailure {
    return new SourceFailure(code, message)
  }
}
