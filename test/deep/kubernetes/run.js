/**
 * Runs `scenario.ts` in namespaces of its own. No program can reach another machine from there, and
 * all of them end with this process. It needs `npm run build`, and takes some minutes.
 * With the argument `cores`, the pods change their number of cores.
 */
const { spawnSync } = require('node:child_process')
const { existsSync, mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { delimiter, join } = require('node:path')

const PROGRAMS = ['etcd', 'kube-apiserver', 'kube-controller-manager', 'kubectl', 'helm', 'ip']
const NAMESPACES = ['--map-root-user', '--net', '--mount', '--pid', '--kill-child', '--mount-proc']

function main() {
  const folders = process.env.PATH.split(delimiter)
  const missing = PROGRAMS.filter((name) => !folders.some((each) => existsSync(join(each, name))))
  if (spawnSync('unshare', [...NAMESPACES, 'true']).status !== 0) missing.push('user namespaces')
  if (missing.length > 0) {
    console.log(`left out, since this machine lacks ${missing.join(', ')}`)
    return 0
  }
  const directory = mkdtempSync(join(tmpdir(), 'cassio-kubernetes-'))
  const loader = require.resolve('../../sim/load-typescript.js')
  const scenario = `require(${JSON.stringify(join(__dirname, 'scenario.ts'))}).main()`
  // The programs get no kubeconfig, proxy or cloud credentials of the caller.
  const env = { PATH: process.env.PATH, HOME: directory }
  const command = [
    ...NAMESPACES,
    process.execPath,
    '-r',
    loader,
    '-e',
    scenario,
    ...process.argv.slice(2),
  ]
  const { status } = spawnSync('unshare', command, { cwd: directory, env, stdio: 'inherit' })
  if (status === 0) rmSync(directory, { recursive: true })
  else console.log(`FAILED: kubernetes. The logs of all programs are in ${directory}`)
  return status === 0 ? 0 : 1
}

process.exitCode = main()
