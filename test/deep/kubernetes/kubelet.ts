import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { appendFileSync, mkdirSync, openSync, writeFileSync, writeSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { SERVICE_ACCOUNT } from '../../../packages/cli/src/scaler/stateful-set'
import {
  API_HOST,
  API_PORT,
  type ControlPlane,
  NAMESPACE,
  NETWORK,
  type Resource,
} from './control-plane'

const CASSIO = join(__dirname, '../../../packages/cli/bin/cassio.js')
const ROUND_MS = 500
const RESTART_MS = 2_000
const HOSTS_BYTES = 16 * 1024
export const ZONES = ['a', 'b', 'c']

interface Container {
  readonly ip: string
  child?: ChildProcess
  endedAtMs?: number
  isStopping?: boolean
  /** The status that the API server has. */
  reported?: string
}

/**
 * Stands in for the scheduler, the kubelet and the cluster's DNS:
 *
 * - A pod is a process of the built `cassio`, whatever its image. Each pod gets a new address.
 * - A volume is a directory. Arguments and variables that name its mount get that path instead.
 * - Readiness probes and `preStop` work. Other probes, limits and users do not.
 * - Names are lines in /etc/hosts, made from the real EndpointSlices. There is no proxy, so the
 *   name of a Service resolves to its ready pods.
 */
export class Kubelet {
  /** How often each pod's process has ended by itself with an error. */
  readonly crashes = new Map<string, number>()
  /** By the pod's uid. */
  private readonly containers = new Map<string, Container>()
  private readonly hosts = openSync('hosts', 'w')

  constructor(private readonly plane: ControlPlane) {}

  async start(): Promise<void> {
    execFileSync('mount', ['--bind', 'hosts', '/etc/hosts'])
    execFileSync('mount', ['-t', 'tmpfs', 'none', '/var/run'])
    for (const zone of ZONES) {
      const metadata = { name: `machine-${zone}`, labels: { 'topology.kubernetes.io/zone': zone } }
      await this.plane.call('POST', '/api/v1/nodes', { metadata })
    }
    void this.runRounds()
  }

  private async runRounds(): Promise<never> {
    // Objects change between two requests. The next round sees that.
    const note = (error: Error) => appendFileSync('kubelet.log', `${error.message}\n`)
    for (;;) {
      const { items } = await this.plane.call('GET', 'pods')
      await Promise.all(items.map((pod: Resource) => this.tend(pod).catch(note)))
      await this.writeHosts()
      await pause(ROUND_MS)
    }
  }

  private async tend(pod: Resource): Promise<void> {
    const { name, uid, deletionTimestamp } = pod.metadata
    if (pod.spec.nodeName === undefined) return this.schedule(pod)
    const count = this.containers.size
    const container = this.containers.get(uid) ?? { ip: `${NETWORK}.1.${count + 1}` }
    this.containers.set(uid, container)
    const { child, endedAtMs = 0 } = container
    const isRunning = child !== undefined && container.endedAtMs === undefined
    if (deletionTimestamp !== undefined && !isRunning) {
      const options = { gracePeriodSeconds: 0, preconditions: { uid } }
      return this.plane.call('DELETE', `pods/${name}`, options)
    }
    if (deletionTimestamp !== undefined && !container.isStopping) {
      container.isStopping = true
      const seconds = pod.spec.containers[0].lifecycle?.preStop.sleep.seconds ?? 0
      setTimeout(() => child!.kill('SIGTERM'), seconds * 1_000)
    }
    const isOver = child !== undefined && !isRunning && pod.spec.restartPolicy === 'Never'
    if (!isRunning && !isOver && Date.now() > endedAtMs + RESTART_MS) await this.run(pod, container)

    const phase = !isOver ? 'Running' : child.exitCode === 0 ? 'Succeeded' : 'Failed'
    const ready = isRunning && (await passesProbe(pod, container.ip)) ? 'True' : 'False'
    if (container.reported === phase + ready) return
    const conditions = [{ type: 'Ready', status: ready, lastTransitionTime: new Date() }]
    const status = { phase, conditions, podIP: container.ip, podIPs: [{ ip: container.ip }] }
    await this.plane.call('PATCH', `pods/${name}/status`, { metadata: { uid }, status })
    container.reported = phase + ready
  }

  private async schedule({ metadata, spec }: Resource): Promise<void> {
    for (const { persistentVolumeClaim } of spec.volumes) {
      if (persistentVolumeClaim !== undefined) await this.claimId(persistentVolumeClaim.claimName)
    }
    const number = Number(metadata.labels['apps.kubernetes.io/pod-index'] ?? 0)
    await this.plane.call('POST', `pods/${metadata.name}/binding`, {
      metadata: { name: metadata.name },
      target: { kind: 'Node', name: `machine-${ZONES[number % ZONES.length]}` },
    })
  }

  private async claimId(name: string): Promise<string> {
    const { metadata } = await this.plane.call('GET', `persistentvolumeclaims/${name}`)
    if (metadata.deletionTimestamp !== undefined) throw new Error(`${name} is being deleted`)
    return metadata.uid
  }

  private async run(pod: Resource, container: Container): Promise<void> {
    const { name, labels } = pod.metadata
    const [spec] = pod.spec.containers
    const mounts: [path: string, directory: string][] = []
    for (const mount of spec.volumeMounts) {
      const volume = pod.spec.volumes.find((each: Resource) => each.name === mount.name)
      mounts.push([mount.mountPath, await this.prepare(pod, volume)])
    }
    const env: Record<string, string> = {
      KUBERNETES_SERVICE_HOST: API_HOST,
      KUBERNETES_SERVICE_PORT: `${API_PORT}`,
    }
    const expand = (given: string) => {
      const text = given.replace(/\$\$|\$\((\w+)\)/g, (all, key) => (key ? (env[key] ?? all) : '$'))
      const mount = mounts.find(([path]) => `${text}/`.startsWith(`${path}/`))
      return mount === undefined ? text : mount[1] + text.slice(mount[0].length)
    }
    for (const { name: key, value = '', valueFrom } of spec.env) {
      const label = /^metadata\.labels\['(.*)'\]$/.exec(valueFrom?.fieldRef.fieldPath)?.[1]
      env[key] = valueFrom === undefined ? expand(value) : label ? (labels[label] ?? '') : name
    }
    // All pods share one network stack and one machine's memory.
    if (env.CASSIO_LISTEN !== undefined) {
      env.CASSIO_LISTEN = env.CASSIO_LISTEN.replace('[::]', container.ip)
      env.CASSIO_TOTAL_MEMORY_BYTES = `${spec.resources.limits.memory}B`
    }
    const log = openSync(`${name}.log`, 'a')
    const args = [CASSIO, ...spec.args.map(expand)]
    delete container.endedAtMs
    container.child = spawn(process.execPath, args, { env, stdio: ['ignore', log, log] })
    container.child.on('exit', (code) => {
      container.endedAtMs = Date.now()
      if (code !== 0 && !container.isStopping)
        this.crashes.set(name, (this.crashes.get(name) ?? 0) + 1)
    })
  }

  /** @returns the directory of a volume. */
  private async prepare({ metadata, spec }: Resource, volume: Resource): Promise<string> {
    const { persistentVolumeClaim: claim, secret, projected } = volume
    const id = claim ? await this.claimId(claim.claimName) : `${metadata.uid}-${volume.name}`
    // Only the scaler has a token, so it can have the real path.
    const directory = projected ? SERVICE_ACCOUNT : resolve('volumes', id)
    mkdirSync(directory, { recursive: true })
    const write = (file: string, content: string | Buffer) =>
      writeFileSync(join(directory, file), content, { mode: 0o440 })
    if (secret !== undefined) {
      const { data } = await this.plane.call('GET', `secrets/${secret.secretName}`)
      for (const key of Object.keys(data)) write(key, Buffer.from(data[key], 'base64'))
    }
    if (projected !== undefined) {
      const path = `serviceaccounts/${spec.serviceAccountName}/token`
      write('token', (await this.plane.call('POST', path, { spec: {} })).status.token)
      write('namespace', NAMESPACE)
      write('ca.crt', this.plane.ca)
    }
    return directory
  }

  private async writeHosts(): Promise<void> {
    const path = `/apis/discovery.k8s.io/v1/namespaces/${NAMESPACE}/endpointslices`
    const lines = ['127.0.0.1 localhost']
    for (const { metadata, endpoints } of (await this.plane.call('GET', path)).items) {
      const service = `${metadata.labels['kubernetes.io/service-name']}.${NAMESPACE}.svc`
      for (const { addresses, conditions, hostname } of endpoints ?? []) {
        const names = [service, `${service}.cluster.local`]
        if (hostname !== undefined) names.push(`${hostname}.${service}.cluster.local`)
        if (conditions.ready) lines.push(`${addresses[0]} ${names.join(' ')}`)
      }
    }
    // One write of a constant size, so that no reader finds the file empty.
    writeSync(this.hosts, lines.join('\n').padEnd(HOSTS_BYTES, '\n'), 0)
  }
}

async function passesProbe({ spec }: Resource, ip: string): Promise<boolean> {
  const [{ readinessProbe, ports }] = spec.containers
  if (readinessProbe === undefined) return true
  const { path, port } = readinessProbe.httpGet
  const { containerPort } = ports.find(({ name }: Resource) => name === port)
  const signal = AbortSignal.timeout(readinessProbe.timeoutSeconds * 1_000)
  const answer = await fetch(`http://${ip}:${containerPort}${path}`, { signal }).catch(() => {})
  await answer?.body?.cancel()
  return answer?.ok === true
}
