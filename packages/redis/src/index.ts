/** The Redis protocol and its commands, as a layer on the key-value node. */

// The layer.

export { redisLayer } from './layers/redis-layer'

// What HTTP uses to run commands and to subscribe.

export type { ItemCommand, ItemReply } from './commands/item-commands'
export type { RespGateway } from './resp-gateway'

// Code that a node loads only when it is used.

export { loadItemCommands } from './lazy'
