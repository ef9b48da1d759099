import type { StagingCaller } from '@cassiopeia/kv'
import { CassioError } from '@cassiopeia/protocol'
import type { RespSession } from '../../resp-session'

const ID_BYTES = 16

/** Returns what a command needs to stage (build in pages) its result. Call it at the start. */
export function stagingCallerOf(session: RespSession, keys: readonly Buffer[]): StagingCaller {
  const { node } = session.gateway
  const { epoch } = node.keyspaceRules
  return {
    newId: () => node.transport.random.bytes(ID_BYTES),
    check: () => {
      if (session.closed) throw new CassioError('CASSIO_CLOSED', 'the client has disconnected')
      for (const key of keys) node.keyspaceRules.check(key, epoch)
    },
  }
}
