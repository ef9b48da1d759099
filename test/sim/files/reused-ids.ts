import { type FileStore, Files, FileWriter, readChunkKey, sha256Of } from '@cassiopeia/files'
import { FILE_KEY_PREFIX } from '@cassiopeia/protocol'
import { ClientFileStore } from '../../../packages/client/src/files/client-file-store'
import { ReplicaFileStore } from '../../../packages/server/src/services/files/node-file-store'
import { connectSdk } from '../slow-nodes/callers'
import { onCluster } from '../slow-nodes/world'
import { namesOf, picker, type Workload } from '../small-workload'

const ID = Buffer.alloc(16, 7)
const CHUNK_BYTES = 4_096
const HOUR_MS = 3_600_000

async function begin(files: Files, chunks: number, byte: number): Promise<FileWriter> {
  const writer = await files.resumeOrBegin(ID, {})
  if (!(writer instanceof FileWriter)) throw new Error('the upload has ended already')
  await writer.write(Buffer.alloc(chunks * CHUNK_BYTES, byte))
  return writer
}

/** What the caller that stalls does. `other` does not stall. */
const STALLED = {
  cancel: (writer) => writer.cancel(),
  cleanup: (writer, _files, other) => other.uploads.drop(ID).then(() => writer.leave()),
  delete: async (writer, files) => {
    await files.remove({ hash: 'sha256', digest: (await writer.finish()).sha256 })
  },
} satisfies Record<string, (writer: FileWriter, files: Files, other: Files) => Promise<void>>

function event() {
  let resolve = () => {}
  const promise = new Promise<void>((done) => {
    resolve = done
  })
  return { promise, resolve }
}

/** Holds back the deletes of the chunks from `first` on, after their caller's last check. */
function stalling(store: FileStore, first: number) {
  const [stall, wake] = [event(), event()]
  const value: FileStore['remove'] = async (key, stamp) => {
    if ((readChunkKey(key)?.number ?? -1) >= first) {
      stall.resolve()
      await wake.promise
    }
    return store.remove(key, stamp)
  }
  const files = new Files(Object.create(store, { remove: { value } }))
  return { files, stalled: stall.promise, wake: wake.resolve }
}

/** A caller stalls while another stores a file under its upload id. That file must stay whole. */
export const playReusedId: Workload = (seed) => {
  const pick = picker(seed, 'reused ids')
  const [kind, first] = [pick(namesOf(STALLED)), pick([0, 2])]
  const [repairs, wakes] = [pick([false, false, true]), pick(['during', 'after', 'before'])]
  const story = `a ${kind} stalls at chunk ${first}, and wakes ${wakes} a put; repair: ${repairs}`
  const node = { valueBytesMax: CHUNK_BYTES }
  return onCluster({ seed, nodes: 3, node }, async (cluster) => {
    const client = await connectSdk(cluster, 'client')
    const session = { ports: cluster.clientPorts('files'), valueBytesMax: CHUNK_BYTES }
    const stores = [
      new ClientFileStore(client as never, session),
      new ReplicaFileStore(cluster.node(1).context),
    ]
    const [store, late] = [pick(stores), stalling(pick(stores), first)]
    const files = new Files(store)
    const earlier = await begin(late.files, 6, 1)
    await earlier.leave()
    const ended = STALLED[kind](earlier, late.files, files)
    const wake = () => Promise.all([late.wake(), ended])
    await late.stalled
    // Replicas then refuse the stamps of the stalled deletes.
    if (repairs) await cluster.simulation.sleep(11_000).then(() => client.repair())
    if (wakes === 'before') await wake()
    // The sweeper's clock is ahead, which saves simulating an hour.
    const wallMs = { value: () => store.wallMs() + HOUR_MS }
    await new Files(Object.create(store, { wallMs })).sweep()
    const writer = await begin(files, 4, 2)
    await writer.suspend()
    if (wakes === 'during') await wake()
    await writer.write(Buffer.alloc(100, 2))
    const file = await writer.finish()
    await wake()
    const found = await sha256Of(files.read(file)).catch(() => undefined)
    if (!found?.equals(file.sha256)) return `damaged-file: ${story}`
    await files.remove({ hash: 'sha256', digest: file.sha256 })
    for await (const { key } of store.scan(FILE_KEY_PREFIX)) {
      if (readChunkKey(key) !== undefined) return `chunk-left: ${story}`
    }
    return undefined
  })
}
