import { OPERATION_BUGS } from '../planted/operations'
import { testWorkloads } from '../small-workload'
import { playAddresses } from './addresses'
import { playRepairs } from './repairs'

testWorkloads('operations', { addresses: playAddresses, repairs: playRepairs }, OPERATION_BUGS)
