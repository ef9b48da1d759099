import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseAllDocuments } from 'yaml'
import {
  attributeName,
  environmentName,
  nodeFlags,
  parseNodeFlags,
} from '../../packages/cli/src/commands/node-flags'
import { NODE_OPTION_TABLE, parseNodeOptions } from '../../packages/kv/src/base/common/options'
import { ROOT } from '../integration/processes'

/** The container of the StatefulSet. */
function container() {
  const text = readFileSync(join(ROOT, 'packaging', 'kubernetes.yaml'), 'utf8')
  const objects = parseAllDocuments(text).map((document) => document.toJS())
  return objects.find(({ kind }) => kind === 'StatefulSet').spec.template.spec.containers[0]
}

/** The settings of the node in a pod. */
function settingsOf(pod: string) {
  const env: { name: string; value?: string }[] = container().env
  const texts = ['listen', 'advertise', 'members', 'join', 'rejoin', 'tls-names'].map((flag) => {
    const { value } = env.find(({ name }) => name === environmentName(flag))!
    return [attributeName(flag), value!.replace('$(POD)', pod).replaceAll('$(NAMESPACE)', 'shop')]
  })
  const options = parseNodeFlags(nodeFlags(NODE_OPTION_TABLE), {
    ...Object.fromEntries(texts),
    data: '/data',
  })
  return parseNodeOptions({ ...options, secret: 'from the secret of the manifest' })
}

test('kubernetes: every pod joins a cluster that exists, and only the first three found one', () => {
  expect(container().command).toEqual(['cassio', 'node'])
  for (const index of [0, 1, 2, 3, 10, 12, 20]) {
    const { members, join: seeds } = settingsOf(`cassiopeia-${index}`)
    expect([index, members.length, seeds]).toEqual([index, index < 3 ? 3 : 0, ['cassiopeia:9000']])
  }
})

test('kubernetes: a user dials the Service by any of its names: the certificates have it', () => {
  const { env } = container()
  // Kubernetes expands only variables that stand before their use.
  expect(env.slice(0, 2).map(({ name }: { name: string }) => name)).toEqual(['POD', 'NAMESPACE'])
  expect(env[1].valueFrom).toEqual({ fieldRef: { fieldPath: 'metadata.namespace' } })
  expect(settingsOf('cassiopeia-0').tlsNames).toEqual([
    'cassiopeia',
    'cassiopeia.shop',
    'cassiopeia.shop.svc',
    'cassiopeia.shop.svc.cluster.local',
  ])
})

test('kubernetes: a pod has left or lost its disk: it joins again', () => {
  for (const pod of ['cassiopeia-0', 'cassiopeia-3']) {
    expect(settingsOf(pod)).toMatchObject({ rejoin: true })
  }
})
