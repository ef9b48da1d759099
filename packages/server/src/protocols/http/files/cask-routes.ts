import { type Route, route } from '../exchange/route'
import type { FileServices } from './file-services'
import { findFile, receiveFile, sendFile } from './file-transfer'

/**
 * Serves files to programs that were written for the file store Cask. Cask's key for a file is
 * `sha1:` plus its SHA-1. In Cask, `/local/` reaches one node's storage; here it reaches all files.
 *
 * @see https://github.com/thraxil/cask
 */
export function caskRoutes(services: FileServices): readonly Route[] {
  const { node } = services.services
  const hidden = { parameters: {}, answers: {}, isHidden: true } as const
  const get = (path: string) =>
    route({
      ...hidden,
      method: 'GET',
      path,
      summary: 'Returns a file',
      async run(exchange) {
        await sendFile(services, exchange, await findFile(services, exchange))
      },
    })
  const storeFile = async (exchange: Parameters<typeof receiveFile>[1]) => {
    const { file } = await receiveFile(services, exchange)
    return { file, key: `sha1:${file.record.sha1.toString('hex')}` }
  }
  return [
    route({
      ...hidden,
      method: 'POST',
      path: '/',
      summary: 'Stores a file',
      async run(exchange) {
        const { file, key } = await storeFile(exchange)
        exchange.sendJson(200, { key, success: true, sha256: file.sha256.toString('hex') })
      },
    }),
    route({
      ...hidden,
      method: 'POST',
      path: '/local/',
      summary: 'Stores a file',
      async run(exchange) {
        const { key } = await storeFile(exchange)
        exchange.send(200, { 'Content-Type': 'text/plain' }, key)
      },
    }),
    ...['/file/{key}/', '/file/{key}', '/local/{key}/', '/local/{key}'].map(get),
    route({
      ...hidden,
      method: 'GET',
      path: '/status/',
      summary: 'Returns the state of the node',
      async run(exchange) {
        const deadlineMs = services.services.deadlineMs(undefined)
        exchange.sendJson(200, await node.call('status', undefined, deadlineMs, exchange.login))
      },
    }),
  ]
}
