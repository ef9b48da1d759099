import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { CassioClient } from '@cassiopeia/client'
import { secretAuthorities } from '@cassiopeia/env'
import { until } from '../../integration/world'
import { ControlPlane, NAMESPACE, type Resource } from './control-plane'
import { Kubelet, ZONES } from './kubelet'

const CHART = join(__dirname, '../../../packaging/chart')
const STEP_MS = 180_000
const LOOK_MS = 500
const WRITE_MS = 20

/** The life of a release, under a client that writes all the time. `run.js` starts it. */
class Scenario {
  private readonly plane = new ControlPlane()
  private readonly kubelet = new Kubelet(this.plane)
  private readonly acknowledged: string[] = []
  private failures = 0
  private cores = 1
  private root!: CassioClient
  private secret = ''

  async run(part: string | undefined): Promise<void> {
    await this.step('the control plane starts', async () => {
      await this.plane.start()
      await this.kubelet.start()
    })
    await this.step('install', () => this.install())
    await this.step('a user logs in by the name of the Service', () => this.startWriter())
    if (part === 'cores') return this.runCores()
    await this.step('3 to 5 pods', () => this.scale(5))
    await this.step('5 to 3 pods', () => this.scale(3))
    await this.step('a lost volume', () => this.loseVolume())
    await this.step('a rolling upgrade', () => this.upgradeImage())
    await this.step('mistakes are refused or undone', () => this.makeMistakes())
    await this.step('a backup is restored into a second release', () => this.restore())
  }

  private async runCores(): Promise<void> {
    await this.step('1 to 4 cores', () => this.setCores(4))
    await assert.rejects(this.upgrade('cores=1,memory=1Gi'), /lower cores first/)
    await this.step('4 cores to 1', () => this.setCores(1))
    await this.step('1 to 2 cores', () => this.setCores(2))
    await this.step('3 to 4 pods', () => this.scale(4))
    await this.step('4 to 3 pods', () => this.scale(3))
    await this.step('a lost volume', () => this.loseVolume())
    assert.deepEqual([this.failures, ...this.kubelet.crashes], [0])
  }

  private async setCores(cores: number): Promise<void> {
    this.cores = cores
    await this.upgrade(`cores=${cores},memory=2Gi`)
    await this.settle(3)
  }

  private async step(title: string, work: () => Promise<void>): Promise<void> {
    const startedMs = performance.now()
    await work()
    if (this.acknowledged.length > 0) await expectKeys(this.root, [...this.acknowledged])
    const seconds = Math.round((performance.now() - startedMs) / 1_000)
    const writes = `${this.acknowledged.length} writes acknowledged, ${this.failures} failed`
    console.log(`passed: ${title} (${seconds} s; so far ${writes})`)
  }

  private async install(): Promise<void> {
    await this.plane.run(`helm install db ${CHART} --set memory=1Gi,settings.partition-bits=10`)
    this.secret = await this.secretOf('db')
    this.root = new CassioClient({ contactPoints: [serviceOf('db')], secret: this.secret })
    await connect(this.root)
    await this.settle(3)
    const { members } = await this.root.status()
    assert.deepEqual(members.map(({ rack }) => rack).sort(), ZONES)
  }

  private async startWriter(): Promise<void> {
    const [user, password] = ['writer', randomBytes(16).toString('hex')]
    await this.root.access.addUser(user, { password })
    await this.root.access.grant(user, { kind: 'write', prefix: 'key-' })
    const tls = { ca: await secretAuthorities([this.secret]) }
    const writer = new CassioClient({ contactPoints: [serviceOf('db')], user, password, tls })
    await connect(writer)
    void (async () => {
      for (let count = 0; ; count += 1) {
        const key = `key-${count}`
        await writer.set(key, key).then(
          () => this.acknowledged.push(key),
          () => (this.failures += 1),
        )
        await pause(WRITE_MS)
      }
    })()
    await look('the user writes', async () => this.acknowledged.length >= 50)
  }

  private async scale(replicas: number): Promise<void> {
    const founders = async () => (await this.pods()).slice(0, 3).map(({ metadata }) => metadata.uid)
    const before = await founders()
    await this.upgrade(`replicas=${replicas}`)
    await this.settle(replicas)
    assert.deepEqual(await founders(), before, 'scaling restarts no pod')
  }

  private async loseVolume(): Promise<void> {
    const { members } = await this.root.status()
    const lost = members.find(({ address }) => address.startsWith('db-1.'))!.id
    await this.plane.run('kubectl delete pvc data-db-1 --wait=false')
    await this.plane.run('kubectl delete pod db-1')
    await look('the member is replaced', async () =>
      (await this.root.status()).members.every(({ id }) => id !== lost),
    )
    await this.settle(3)
  }

  private async upgradeImage(): Promise<void> {
    await this.upgrade('image=cassiopeia:next')
    let readyMin = 3
    await look('all pods have the new image', async () => {
      const ready = (await this.pods()).filter(isReady)
      readyMin = Math.min(readyMin, ready.length)
      return ready.filter(({ spec }) => spec.containers[0].image.endsWith(':next')).length === 3
    })
    await this.settle(3)
    assert.equal(readyMin, 2)
    assert.equal(await this.secretOf('db'), this.secret)
  }

  private async makeMistakes(): Promise<void> {
    await assert.rejects(this.upgrade('replicas=2'), /set replicas to 3 or more/)
    await assert.rejects(this.upgrade('replicationFactor=2'), /founded with replicationFactor 3/)
    const asScaler = `--as=system:serviceaccount:${NAMESPACE}:db-scaler`
    await assert.rejects(this.plane.run(`kubectl get secret db ${asScaler}`), /Forbidden/)
    // This starts the pod db-3 with the volume that it had when it was drained.
    await this.plane.run('kubectl scale statefulset db --replicas 4')
    await look('the scaler has undone it', async () => {
      const events = await this.plane.run('kubectl events --for statefulset/db')
      return /replacing the lost data of db-1[\s\S]*scaling down to 3 pods/.test(events)
    })
    await this.settle(3)
    assert.deepEqual([...this.kubelet.crashes], [])
  }

  private async restore(): Promise<void> {
    const key = randomBytes(32).toString('base64url')
    await this.plane.run(`kubectl create secret generic backup --from-literal=key=${key}`)
    const spec = { accessModes: ['ReadWriteMany'], resources: { requests: { storage: '1Gi' } } }
    await this.plane.call('POST', 'persistentvolumeclaims', { metadata: { name: 'backup' }, spec })
    const saved = [...this.acknowledged]
    const access = 'backup.keySecret=backup,backup.claim=backup'
    await this.upgrade(`backup.to=/backup/db,${access}`)
    await look(
      'a backup is complete',
      async () => (await this.root.status()).backups?.[0]?.takenAtMs ?? false,
    )

    const size = 'replicas=1,replicationFactor=1,memory=1Gi'
    await this.plane.run(
      `helm install copy ${CHART} --set ${size},restore.from=/backup/db,${access}`,
    )
    const restored = () =>
      this.plane.run('kubectl wait job --all --for=condition=Complete --timeout=100s')
    await restored()
    const secret = await this.secretOf('copy')
    const copy = new CassioClient({ contactPoints: [serviceOf('copy')], secret })
    await connect(copy)
    await expectKeys(copy, saved)

    // Other values make another Job, which must leave the cluster alone.
    await copy.set(saved[0]!, 'changed')
    await this.plane.run(`helm upgrade copy ${CHART} --reuse-values --set backup.memory=2Gi`)
    await restored()
    assert.equal(await copy.get(saved[0]!), 'changed')
  }

  private upgrade(values: string): Promise<string> {
    return this.plane.run(`helm upgrade db ${CHART} --reuse-values --set ${values}`)
  }

  private async settle(replicas: number): Promise<void> {
    await look(`${replicas} ready pods are all the members`, async () => {
      const pods = await this.pods()
      if (pods.length !== replicas || !pods.every(isReady)) return false
      const { members, move } = await this.root.status()
      const areWell = members.every(({ role, state }) => role === 'normal' && state === 'alive')
      return members.length === replicas * this.cores && areWell && move === null
    })
  }

  private async pods(): Promise<Resource[]> {
    const labels = 'app.kubernetes.io/instance=db,app.kubernetes.io/component=node'
    return (await this.plane.call('GET', `pods?labelSelector=${encodeURIComponent(labels)}`)).items
  }

  private async secretOf(release: string): Promise<string> {
    const { data } = await this.plane.call('GET', `secrets/${release}`)
    return Buffer.from(data.secret, 'base64').toString()
  }
}

function serviceOf(release: string): string {
  return `${release}.${NAMESPACE}.svc:9000`
}

function isReady({ metadata, status }: Resource): boolean {
  const isIt = (each: Resource) => each.type === 'Ready' && each.status === 'True'
  return metadata.deletionTimestamp === undefined && status.conditions?.some(isIt) === true
}

function look(what: string, find: () => Promise<unknown>): Promise<unknown> {
  return until(what, () => pause(LOOK_MS).then(find), STEP_MS)
}

async function connect(client: CassioClient): Promise<void> {
  await look('a client connects', () => client.connect().then(() => true))
}

async function expectKeys(client: CassioClient, keys: readonly string[]): Promise<void> {
  const values = await client.getMany(keys)
  const lost = keys.filter((key, at) => values[at] !== key)
  assert.deepEqual(lost, [], 'acknowledged writes are lost')
}

/** Ends the process, and with it all others in its namespace. */
export async function main(): Promise<never> {
  await new Scenario().run(process.argv[1])
  process.exit(0)
}
