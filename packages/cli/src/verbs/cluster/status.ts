import { CassioError, invalid, type NodeStatus, parseAddress } from '@cassiopeia/protocol'
import { renderStatus } from '../../output/status'
import { toJson } from '../../output/value'
import type { Verb } from '../verb'

/** How long to wait for the sizes of keyspaces. After that, the status is shown without sizes. */
const SIZES_MS = 2_000

export const status: Verb = {
  name: 'status',
  summary: 'show the members of the cluster as one node sees them',
  operands: [{ name: 'ADDRESS', optional: true }],
  options: [
    { name: 'verbose', summary: "show whole ids, all lanes, and the answering node's counters" },
  ],
  examples: ['status', 'status 127.0.0.1:9001', 'status --verbose'],
  notes:
    'Without ADDRESS any node answers. PHI is how suspicious the silence of a member is: a live member reaches ' +
    '1 once in 10 heartbeats, and 8 once in 100 million. HEARTBEAT is generation:version. LATENCY ' +
    'is the usual response time. HINTS are writes that wait for members that missed them. VERIFIED ' +
    'is the time since the replicas of a partition were last found equal, for the partition ' +
    'led by the member where that was longest ago.',
  takesConsistency: false,
  async run({ client, connect, input, request, style, print }) {
    const operand = input.operands[0]
    const address = operand === undefined ? undefined : checkAddress(operand)
    const ask = async (): Promise<NodeStatus> => {
      try {
        // Ask before connecting: a contact point answers even while the cluster is still forming.
        return await client.status(address, request)
      } catch (error) {
        const code = error instanceof CassioError ? error.code : undefined
        if (code !== 'CASSIO_INVALID' && code !== 'CASSIO_CONNECTION') throw error
        // The node may not be a contact point. Then we need the cluster map, which `connect`
        // fetches. If connecting fails, its error says what to do.
        await connect()
        return client.status(address, request)
      }
    }
    let found = await ask()
    // Measure sizes only if all members are alive. Otherwise measuring is slow and may miss data.
    if (found.keyspaces && found.members.every(({ state }) => state === 'alive')) {
      const listing = client.keyspaces.list({ sizes: true, timeoutMs: SIZES_MS })
      found = { ...found, keyspaces: (await listing.catch(() => undefined)) ?? found.keyspaces }
    }
    await print(renderStatus(found, input.flag('verbose'), style), toJson(found))
    return 'found'
  },
}

function checkAddress(address: string | Buffer): string {
  const text = String(address)
  try {
    parseAddress(text)
    return text
  } catch (error) {
    throw invalid((error as Error).message)
  }
}
