import { isLocked } from '@cassiopeia/protocol'
import type { CellStore, ReadSink } from '@cassiopeia/storage'
import type { OpenPromise, Promises } from './promises'

/** Restores transactions' locks after a restart. Every locked key has a logged Paxos promise. */
export async function restoreLocks(store: CellStore, promises: Promises): Promise<void> {
  const restore = (promise: OpenPromise): Promise<void> =>
    new Promise((resolve) => {
      const settle = (isHeld: boolean) => {
        if (isHeld) promises.add({ ...promise, isLocked: true })
        resolve()
      }
      const sink: ReadSink = {
        onRead: (_token, cell, at) => settle(cell !== undefined && isLocked(cell, at)),
        // An unreadable key counts as locked, until the next operation on it learns the true state.
        onReadFailed: () => settle(true),
      }
      const { key, partition, hash } = promise
      store.read(key, 0, key.length, partition, hash, sink, 0)
    })
  await Promise.all([...promises.all()].map(restore))
}
