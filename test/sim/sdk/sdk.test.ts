import { SDK_BUGS } from '../planted/sdk'
import { testWorkloads } from '../small-workload'
import { playCrowd } from './crowds'
import { playHandover } from './handovers'
import { playSchemas } from './schemas'
import { playStranger } from './strangers'
import { playVersions } from './versions'

testWorkloads(
  'sdk',
  {
    crowds: playCrowd,
    handovers: playHandover,
    schemas: playSchemas,
    strangers: playStranger,
    versions: playVersions,
  },
  SDK_BUGS,
)
