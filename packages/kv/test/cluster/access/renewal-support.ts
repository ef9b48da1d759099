import type { CassioClient, CassioError, ClientOptions } from '@cassiopeia/client'
import type { SimulatedCluster } from '@cassiopeia/server'
import { sqlite } from '@cassiopeia/sql'
import { Reader, SCHEMA } from '../../../../server/test/services/sql/support'
import { connectClient } from '../../node/support'
import { grant, SECRET, withAccess } from './support'

export const HOUR_MS = 3_600_000

/** A cluster with the user 'web', who may do everything with keys. */
export class Stage {
  constructor(
    readonly cluster: SimulatedCluster,
    readonly root: CassioClient,
    readonly ca: string,
  ) {}

  issue(ttlMs = HOUR_MS): string {
    const index = this.cluster.contactPoints.findIndex((_, each) => this.cluster.isRunning(each))
    const { access } = this.cluster.node(index)
    return access.issueToken(access.own, 'web', ttlMs).token
  }

  revoke(token: string): Promise<unknown> {
    return this.cluster.run(this.root.access.revokeToken(token))
  }

  connect(options: ClientOptions): Promise<CassioClient> {
    return connectClient(this.cluster, { name: 'web', tls: { ca: this.ca }, ...options })
  }

  /** Changes the key 'flag' and adds a row, both to this number, and lets them spread. */
  async change(number: number): Promise<void> {
    await this.cluster.run(this.root.set('flag', number))
    await this.cluster.run(this.root.sql.write(`INSERT INTO items (id) VALUES (${number})`))
    await this.cluster.advance(500)
  }
}

export function withStage(body: (stage: Stage) => Promise<void>, nodes = 3): Promise<void> {
  return withAccess(
    async (world, cluster) => {
      await world.add('web', grant('write'), { do: 'certificate', isAccepted: true })
      const root = await connectClient(cluster, { name: 'root', secret: SECRET })
      await body(new Stage(cluster, root, await cluster.ca()))
    },
    { nodes },
  )
}

/** Starts one of each thing that outlasts a call. `reports` has 'thing: code message'. */
export async function startEverything({ cluster, root }: Stage, client: CassioClient) {
  const reports: string[] = []
  const report = (thing: string) => (error: Error) =>
    void reports.push(`${thing}: ${(error as CassioError).code} ${error.message}`)
  const callbacks = (thing: string) => ({
    onProblem: report(thing),
    onLost: report(`lost ${thing}`),
  })
  await cluster.run(root.sql.applySchema(SCHEMA))
  for (const name of ['loginEnded', 'credentialsFailed', 'nodeLost'] as const) {
    client.on(name, ({ error }) => report(name)(error))
  }
  const mirror = client.mirror('flag', { onProblem: report('mirror') })
  const watch = client.watch({ key: 'flag', onProblem: report('watch') })
  const watched: unknown[] = []
  void (async () => {
    for await (const event of watch) watched.push(event.type === 'set' ? event.value : event.type)
  })().catch(report('ended watch'))
  const query = 'SELECT id FROM items'
  const rows = new Reader(client.sql.subscribe(query, [], { onProblem: report('subscription') }))
  const [view, lease, lock] = await cluster.run(
    Promise.all([
      client.sql.view(sqlite, { onProblem: report('view') }),
      client.lease('web', { ttlMs: 6_000, retake: true, ...callbacks('lease') }),
      client.coordination.lock('lock', { ttlMs: 6_000, ...callbacks('lock') }),
      mirror.ready,
      watch.started,
    ]),
  )
  await cluster.run(lease.set('leased', 1))
  await cluster.advance(1_000)
  /** The last number of `Stage.change`, as each follower has it. */
  const latest = () => [
    mirror.get('flag'),
    watched.at(-1),
    rows.rows.at(-1)?.id,
    view.query('SELECT max(id) AS id FROM items')[0]!.id,
  ]
  /** The things that have reported an error with this text. */
  const reporters = (text: string) =>
    [
      ...new Set(reports.filter((each) => each.includes(text)).map((each) => each.split(':')[0])),
    ].sort()
  return { reports, reporters, latest, mirror, watched, rows, view, lease, lock }
}
