import { bindContext } from '@cassiopeia/env'
import type { CassioError } from '@cassiopeia/protocol'

/** A node that the client is, or was, connected to. */
export interface NodeEvent {
  /** The node's address, HOST:PORT. */
  readonly address: string
  /** The node's UUID. */
  readonly nodeId: string
  /** How many nodes the client is connected to now. While there are none, calls wait. */
  readonly connected: number
}

/** The events of `client.on`, and what their listeners get. */
export interface ClientEvents {
  /** The client has connected to a node, for the first time or again. */
  readonly nodeConnected: NodeEvent
  /**
   * The connection to a node is lost, and `error` says why. The client reconnects by itself. This
   * event does not fire after `disconnect`.
   */
  readonly nodeLost: NodeEvent & { readonly error: CassioError }
  /**
   * The nodes have ended the client's login, and accept none of its credentials. The client keeps
   * trying to log in; `nodeConnected` follows when it succeeds.
   */
  readonly loginEnded: { readonly error: CassioError }
  /**
   * A function given as `token`, `password` or `tls` has failed or taken too long, or a node has
   * refused its result. The present login may still be valid. The function will be called again.
   */
  readonly credentialsFailed: { readonly error: CassioError }
  /**
   * Calls at LOCAL consistency levels now go to another datacenter: either one from `failover`, or
   * back to the client's own. Reads there may miss the latest writes, even this client's.
   */
  readonly datacenterChanged: { readonly from: string; readonly to: string }
}

/** A function that gets one kind of event. */
export type ClientListener<Name extends keyof ClientEvents> = (event: ClientEvents[Name]) => void

const NAMES: ReadonlySet<string> = new Set<keyof ClientEvents>([
  'nodeConnected',
  'nodeLost',
  'loginEnded',
  'credentialsFailed',
  'datacenterChanged',
])

/**
 * The listeners of each event. Listeners are called after the client has handled the event, so
 * nothing that they do or throw affects the client.
 */
export class Listeners {
  /** Maps each listener to a function that calls it in the async context of its `add`. */
  private readonly byName = new Map<string, Map<unknown, (event: never) => unknown>>()

  /** @param soon Runs a function later, once the client has finished what it is doing. */
  constructor(private readonly soon: (call: () => void) => void) {}

  /**
   * Adding the same listener twice has no further effect.
   * @throws TypeError for an unknown event, or a listener that is not a function.
   */
  add<Name extends keyof ClientEvents>(name: Name, listener: ClientListener<Name>): void {
    checkName(name)
    if (typeof listener !== 'function') throw new TypeError('the listener must be a function')
    const listeners = this.byName.get(name) ?? new Map()
    if (!listeners.has(listener)) listeners.set(listener, bindContext(listener))
    this.byName.set(name, listeners)
  }

  remove<Name extends keyof ClientEvents>(name: Name, listener: ClientListener<Name>): void {
    checkName(name)
    this.byName.get(name)?.delete(listener)
  }

  clear(): void {
    this.byName.clear()
  }

  emit<Name extends keyof ClientEvents>(name: Name, event: ClientEvents[Name]): void {
    const listeners = this.byName.get(name)
    if (listeners === undefined || listeners.size === 0) return
    this.soon(() => {
      for (const listener of [...listeners.values()]) notify(listener, event as never)
    })
  }
}

function checkName(name: string): void {
  if (NAMES.has(name)) return
  throw new TypeError(`there is no event ${String(name)}; events: ${[...NAMES].join(', ')}`)
}

/** Calls an application's callback, and ignores any exception or rejection. */
export function notify<Event>(
  listener: ((event: Event) => unknown) | undefined,
  event: Event,
): void {
  try {
    Promise.resolve(listener?.(event)).catch(() => {})
  } catch {}
}
