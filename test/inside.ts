import type { Node } from '../packages/kv/src/node/node'
import type { NodeParts } from '../packages/kv/src/node/node-parts'
import type { NodeServices } from '../packages/kv/src/node/node-services'
import type { connectLayers } from '../packages/server/src/layers/all-layers'

type AllLayers = ReturnType<typeof connectLayers>
type LayerServices = { readonly [Name in keyof AllLayers]: AllLayers[Name]['service'] }

export type NodeInside = NodeParts & NodeServices & LayerServices

/** For tests that replace or read the private members of a part. */
export type Internal = ReturnType<typeof JSON.parse>

const KNOWN = new WeakMap<Node, NodeInside>()

/** Returns a node's parts, its services, and the service of each layer under the layer's name. */
export function insideOf(node: Node): NodeInside {
  if (!KNOWN.has(node)) {
    const { parts, services } = node as unknown as { parts: NodeParts; services: NodeServices }
    const layers = Object.entries(services.layers.byName).map(([name, { service }]) => [
      name,
      service,
    ])
    KNOWN.set(node, { ...parts, ...services, ...Object.fromEntries(layers) })
  }
  return KNOWN.get(node)!
}
