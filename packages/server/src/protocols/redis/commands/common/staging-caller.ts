import { CassioError } from '@cassiopeia/protocol'
import type { StagingCaller } from '../../../../services/collections/staging'
import type { RespSession } from '../../resp-session'

const ID_BYTES = 16

/** Returns what a command needs to build its result in pages. Call it as the command begins. */
export function stagingCallerOf(session: RespSession, keys: readonly Buffer[]): StagingCaller {
  const { node } = session.gateway
  const { shared } = node.coordinator
  const { epoch } = shared.keyspaces
  return {
    newId: () => node.transport.random.bytes(ID_BYTES),
    check: () => {
      if (session.closed) throw new CassioError('CASSIO_CLOSED', 'the client has disconnected')
      for (const key of keys) shared.keyspaces.check(key, epoch)
    },
  }
}
