import { CassioError } from '@cassiopeia/protocol'

/** More changes than this could not all be made before their deadlines. */
const WAITING_MAX = 1024

/** Runs changes one after another. Of several that were proposed together, only one would win. */
export class EditQueue {
  private last: Promise<unknown> = Promise.resolve()
  private waiting = 0

  /** @throws CassioError CASSIO_OVERLOADED if the queue is full. */
  run<Result>(work: () => Promise<Result>): Promise<Result> {
    if (this.waiting >= WAITING_MAX) {
      throw new CassioError(
        'CASSIO_OVERLOADED',
        `${WAITING_MAX} changes of the cluster are waiting`,
      )
    }
    this.waiting += 1
    const result = this.last.then(work).finally(() => {
      this.waiting -= 1
    })
    this.last = result.catch(() => {})
    return result
  }
}
