import { FrameWriter, MessageType } from '@cassiopeia/protocol'
import { startCluster } from '@cassiopeia/server'
import { deepTest } from '../../tiers'
import { replace } from '../planted/planted-bug'

const NODES = 20
const LINKS = NODES * (NODES - 1)
const SECONDS = 5
/** The headers of a message, and of the frame that carries only that one. */
const HEADER_BYTES = 17

// `npm run bench -- many-nodes` measures 96 nodes, which takes too long here.
deepTest(
  'costs: founding grows with the links, and 96 idle nodes would stay below 10 KB a second',
  async () => {
    const sent: { readonly type: number; readonly bytes: number }[] = []
    const takeOut = replace(
      FrameWriter,
      'begin',
      (begin) =>
        function (this: FrameWriter, type: number, bytes: number) {
          sent.push({ type, bytes: bytes + HEADER_BYTES })
          return begin.call(this, type, bytes)
        },
    )
    const of = (...types: number[]) => sent.filter(({ type }) => types.includes(type))
    const bytesOf = (some: typeof sent) => some.reduce((sum, { bytes }) => sum + bytes, 0)
    const node = { partitionBits: 10, antiEntropy: false }
    const cluster = await startCluster({ nodes: NODES, simulated: true, seed: 1, node })
    try {
      expect(of(MessageType.FOUNDING).length).toBeLessThan(3.5 * LINKS)
      expect(bytesOf(of(MessageType.FOUNDING))).toBeLessThan(1_500 * LINKS)

      await cluster.advance(4_500)
      sent.length = 0
      await cluster.advance(SECONDS * 1_000)
      const heartbeats = of(MessageType.GOSSIP).length / NODES / SECONDS
      expect(heartbeats).toBeCloseTo(15, 0)
      const linkBytes = bytesOf(of(MessageType.PING, MessageType.PONG)) / LINKS / SECONDS
      const memberBytes = 2 * heartbeats + linkBytes
      expect(bytesOf(sent) / NODES / SECONDS + (96 - NODES) * memberBytes).toBeLessThan(7_000)
    } finally {
      takeOut()
      await cluster.close()
    }
  },
)
