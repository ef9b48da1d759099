import type { DECODERS } from '@cassiopeia/server'

/** Loads the server's decoders. That takes long, and most exports need none of them. */
export function loadDecoders(): typeof DECODERS {
  return (require('@cassiopeia/server') as typeof import('@cassiopeia/server')).DECODERS
}
