/** Other packages get these modules by a call, so that the index does not load them at the start. */

/** Loads the rules that `cassio scaler` shares with the nodes. */
export function loadMachineRules(): typeof import('./cluster/members/autopilot/machines') {
  return require('./cluster/members/autopilot/machines')
}

export function loadEditKeyspaces(): typeof import('./cluster/members/edit-keyspaces') {
  return require('./cluster/members/edit-keyspaces')
}

export function loadKeyspaceForms(): typeof import('./cluster/members/keyspace-forms') {
  return require('./cluster/members/keyspace-forms')
}

export function loadNameReuse(): typeof import('./cluster/members/name-reuse') {
  return require('./cluster/members/name-reuse')
}

/** Loads the code that the supervisor of `cassio node --cores` needs. */
export function loadLanes(): typeof import('./node/lane-directories') {
  return require('./node/lane-directories')
}

/** Loads the code of `cassio salvage`. */
export function loadSalvage(): typeof import('./node/salvage') {
  return require('./node/salvage')
}

export function loadCopyCollection(): typeof import('./services/collections/copy-collection') {
  return require('./services/collections/copy-collection')
}

export function loadStageCall(): typeof import('./services/collections/stage-call') {
  return require('./services/collections/stage-call')
}

export function loadStoreResult(): typeof import('./services/collections/store-result') {
  return require('./services/collections/store-result')
}
