import { UPLOAD_BUGS } from '../planted/files'
import { testWorkloads } from '../small-workload'
import { playReusedId } from './reused-ids'

testWorkloads('files', { 'reused ids': playReusedId }, UPLOAD_BUGS)
