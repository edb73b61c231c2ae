# The default stages of .ci/run, and some of a release, in parallel groups that share their builds.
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
        - format scripts dependencies package clippy minimal rustdoc compat console bench_lint
        - hosts upgrade sdk_tools
        - apiserver crashes e2e
        root: [true]
        include:
        - {stages: tests system threads sdk, root: false} # the README's test command must work without root
    steps:
    - uses: actions/checkout@v7
      with:
        fetch-depth: 0 # the commits of the releases
    - uses: ./.github/actions/stages
      with:
        stages: ${{ matrix.stages }}
        root: ${{ matrix.root }}
  macos:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
    - uses: actions/checkout@v7
    - uses: ./.github/actions/setup
    - uses: Swatinem/rust-cache@v2
    - name: Run the quick start
      run: |
        cargo build --locked --bin synod
        PATH=$PWD/target/debug:$PATH
        synod dev config/samples/partitiongroup.yaml &
        trap 'kill $!' EXIT
        until synod map put users alice 1; do kill -0 $!; sleep 1; done
        test "$(synod lock run deploy -- synod map get users alice)" = 1
