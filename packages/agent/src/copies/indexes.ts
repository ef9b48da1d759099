/**
 * The indexes of Consul's blocking queries. Pure.
 *
 * A topic is the data that a query depends on, such as one service. A query sends the index of its
 * last answer, and waits until the index of its topic is different. Each topic has its own index,
 * so that a change wakes only the queries on that topic. An index is the wall clock in microseconds
 * at the topic's last change, or the previous index plus one, whichever is greater. So indexes rise
 * while the agent runs, whatever the clock does. They also rise across restarts, unless the clock
 * is set back. Even then the new index differs from the one that a client sends, which is enough to
 * end the wait.
 */
export class Indexes {
  private readonly byTopic = new Map<string, number>()
  /** The index that a topic had when it appeared. Set only once the topic has changed again. */
  private readonly firsts = new Map<string, number>()
  private readonly waiting = new Map<string, Set<() => void>>()
  private last = 0
  /** The index that all nonexistent topics share, so that deleted topics take no memory. */
  private absent: number

  constructor(wallMs: number) {
    this.absent = this.next(wallMs)
  }

  of(topic: string): number {
    return this.byTopic.get(topic) ?? this.absent
  }

  /** The index that a topic had when it appeared. Undefined while the topic does not exist. */
  firstOf(topic: string): number | undefined {
    return this.firsts.get(topic) ?? this.byTopic.get(topic)
  }

  /** Records a change, and wakes the topic's waiters. */
  raise(topic: string, wallMs: number, exists = true): void {
    if (exists) {
      if (this.byTopic.has(topic)) this.firsts.set(topic, this.firstOf(topic)!)
      this.byTopic.set(topic, this.next(wallMs))
    } else {
      this.byTopic.delete(topic)
      this.firsts.delete(topic)
      this.absent = this.next(wallMs)
    }
    for (const wake of [...(this.waiting.get(topic) ?? [])]) wake()
  }

  /** Calls `wake` at each change of the topic. @returns a function that unsubscribes. */
  follow(topic: string, wake: () => void): () => void {
    const all = this.waiting.get(topic) ?? new Set()
    this.waiting.set(topic, all.add(wake))
    return () => {
      if (all.delete(wake) && all.size === 0) this.waiting.delete(topic)
    }
  }

  /** An index that is higher than all before it. */
  next(wallMs: number): number {
    this.last = Math.max(this.last + 1, wallMs * 1_000)
    return this.last
  }
}

export const Topic = Object.freeze({
  /** The names of the services, and their tags. */
  names: 'names',
  /** Any instance of any service, and any host. */
  health: 'health',
  hosts: 'hosts',
  sessions: 'sessions',
  service: (name: string) => `service ${name.toLowerCase()}`,
  key: (key: string) => `key ${key}`,
  /** Any key with this prefix. */
  prefix: (prefix: string) => `prefix ${prefix}`,
})
