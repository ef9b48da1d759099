export * from './cells/cell-source'
export * from './cut/cut'
export * from './repository/saved-point'
export { reportBackup, stopBackups } from './state/backup-state'
