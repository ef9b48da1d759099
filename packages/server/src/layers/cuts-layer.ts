import type { ClientCall, Layer, LayerHost, PeerCall } from '@cassiopeia/kv'
import { CassioError } from '@cassiopeia/protocol'
import type { CutService } from '../services/cuts/cut-service'

/** Pins snapshots (cuts) for backups and exports. The first of those loads the code. */
export function cutsLayer(host: LayerHost): Layer<() => CutService> {
  let cuts: CutService | undefined
  const load = () => {
    if (host.node.isStopping) throw new CassioError('CASSIO_CLOSED', 'the node is stopping')
    const loaded =
      require('../services/cuts/cut-service') as typeof import('../services/cuts/cut-service')
    cuts ??= new loaded.CutService({ ...host, cutoffs: host.local.cutoffs })
    return cuts
  }
  const client = ({ method, params, login }: ClientCall) =>
    load().answerClient(method, params, login)
  const peer = ({ method, params }: PeerCall) => load().answerPeer(method, params)
  return {
    service: load,
    calls: [
      { methods: ['cut'], need: 'backup', client },
      { methods: ['cut-page'], need: 'backup', answersPage: true, client, peer },
      { methods: ['cut-keep'], need: 'backup', client, peer },
      { methods: ['cut-lead', 'cut-prepare', 'cut-hold', 'cut-release'], need: 'peer', peer },
    ],
    stop: { release: () => cuts?.close() },
  }
}
