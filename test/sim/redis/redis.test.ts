import { REDIS_BUGS } from '../planted/redis'
import { testWorkloads } from '../small-workload'
import { playLargeAnswers } from './large-answers'
import { playStalls } from './stalls'

testWorkloads('redis', { 'large answers': playLargeAnswers, stalls: playStalls }, REDIS_BUGS)
