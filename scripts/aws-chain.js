/** AWS's chain of credentials, in a bundle of its own that is read only when it is needed. */
const { buildSync } = require('esbuild')

const AWS_CHAIN = '@aws-sdk/credential-provider-node'
/** The name of its file beside a bundle. */
const AWS_CHAIN_FILE = 'aws-chain.js'

/** @returns the bundle's text, and the paths of the modules inside. */
function bundleAwsChain() {
  const { outputFiles, metafile } = buildSync({
    stdin: { contents: `export { defaultProvider } from '${AWS_CHAIN}'`, resolveDir: __dirname },
    bundle: true,
    platform: 'node',
    target: 'node20',
    format: 'cjs',
    // Only the ES modules let esbuild leave out what is not used.
    mainFields: ['module', 'main'],
    // Text that is run from memory cannot import.
    supported: { 'dynamic-import': false },
    minify: true,
    keepNames: true,
    lineLimit: 120,
    legalComments: 'none',
    metafile: true,
    write: false,
  })
  return { text: outputFiles[0].text, inputs: Object.keys(metafile.inputs) }
}

module.exports = {
  AWS_CHAIN,
  AWS_CHAIN_FILE,
  /** By this `packages/env/src/node/assets/aws-library.ts` finds it. */
  awsChainDefine: { AWS_CHAIN_FILE: JSON.stringify(AWS_CHAIN_FILE) },
  bundleAwsChain,
}
