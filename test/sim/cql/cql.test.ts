import { CQL_BUGS } from '../planted/cql'
import { testWorkloads } from '../small-workload'
import { playHostNames } from './host-names'
import { playIndexCosts } from './index-costs'
import { playLaggards } from './laggards'

testWorkloads(
  'cql',
  { laggards: playLaggards, 'index costs': playIndexCosts, 'host names': playHostNames },
  CQL_BUGS,
)
