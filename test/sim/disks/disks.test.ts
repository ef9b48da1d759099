import { DISK_BUGS } from '../planted/disks'
import { testWorkloads } from '../small-workload'
import { playDisks } from './world'

jest.setTimeout(600_000)

testWorkloads('members', { 'small disks': playDisks }, DISK_BUGS)
