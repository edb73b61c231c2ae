# The default stages of .ci/run, in parallel groups that share their builds.
name: Check
on:
  pull_request:
  push:
    branches: [main]
  workflow_call:
permissions:
  contents: read
concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: true
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        stages:
        - format scripts dependencies package clippy minimal rustdoc compat console
        - tests sdk
        - apiserver e2e
    steps:
    - uses: actions/checkout@v4
      with:
        fetch-depth: 0 # the commits of the releases
    - uses: ./.github/actions/setup
    - name: Let the nodes of the local cluster reach each other, which the rules of Docker prevent
      run: sudo iptables --policy FORWARD ACCEPT
    - name: Run the stages as root, because tests create network namespaces
      run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run ${{ matrix.stages }}
