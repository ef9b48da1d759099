# Runs the quick tests and the tour on real macOS and Windows. The gate, .ci/run, needs Linux.
name: laptops

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        system: [macos-latest, windows-latest]
        node: [20, 24]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: ${{ matrix.node }}
          cache: npm
      - run: npm test
      - name: The tour, also after a failed test
        if: ${{ !cancelled() && hashFiles('packages/cli/bundle/node.js') != '' }}
        run: node test/laptops/tour.cjs
