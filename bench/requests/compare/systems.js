/**
 * What is compared: a peer, how many nodes of it, how they are set, and the client that a Node
 * program would use. The names are those of the tables.
 */
const PEERS = {
  cassio: require('../../peers/cassio'),
  /** Another version of ours, from the folder that `--checkout` names. */
  checkout: require('../../peers/cassio'),
  redis: require('../../peers/redis'),
  etcd: require('../../peers/etcd'),
  cassandra: require('../../peers/cassandra'),
  ceiling: require('../../peers/ceiling'),
}

const SYSTEMS = {
  cassio: { peer: 'cassio', nodes: 1, options: { sync: 'periodic' }, client: 'cassio' },
  'cassio 16 MiB': {
    peer: 'cassio',
    nodes: 1,
    options: { sync: 'periodic', maxValue: '16MiB' },
    client: 'cassio',
  },
  redis: { peer: 'redis', nodes: 1, client: 'redis' },
  etcd: { peer: 'etcd', nodes: 1, client: 'etcd' },
  ceiling: { peer: 'ceiling', nodes: 1, client: 'redis' },
  'cassio x3': { peer: 'cassio', nodes: 3, options: { sync: 'periodic' }, client: 'cassio' },
  'cassio x3 group': { peer: 'cassio', nodes: 3, options: { sync: 'group' }, client: 'cassio' },
  'redis x3': { peer: 'redis', nodes: 3, client: 'redis' },
  'redis x3 WAIT': { peer: 'redis', nodes: 3, client: 'redisWait' },
  'redis x3 WAIT gathered': { peer: 'redis', nodes: 3, client: 'redisWaitGathered' },
  'etcd x3': { peer: 'etcd', nodes: 3, client: 'etcd' },
  // Its virtual machine compiles what runs often: before that, reads are ten times as slow. As start
  // and warm-up take minutes, it takes part in the first round alone, unless a group says `everyRound`.
  'cassandra x3': {
    peer: 'cassandra',
    nodes: 3,
    client: 'cassandra',
    mustShowWarmth: true,
    once: true,
  },
  'ceiling x3': { peer: 'ceiling', nodes: 3 },
}

const checkoutOf = (name) => name.replace('cassio', 'checkout')

for (const [name, system] of Object.entries(SYSTEMS)) {
  if (system.peer === 'cassio') SYSTEMS[checkoutOf(name)] = { ...system, peer: 'checkout' }
}

/** Puts the other version behind each of our systems. */
function withCheckout(names) {
  return names.flatMap((name) =>
    SYSTEMS[name].peer === 'cassio' ? [name, checkoutOf(name)] : name,
  )
}

module.exports = { PEERS, SYSTEMS, withCheckout }
