# Runs the gate, .ci/run. It needs Debian and root: it installs programs, and makes namespaces.
name: ci

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  gate:
    runs-on: ubuntu-24.04
    container:
      image: node:20-bookworm
      options: --init --privileged
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build earlier versions from their commits.
          fetch-depth: 0
          persist-credentials: false
      - name: Let root use the runner's clone
        run: git config --system --add safe.directory '*'
      - run: apt-get update && apt-get install -y --no-install-recommends iproute2 python3-venv
      - run: .ci/run
