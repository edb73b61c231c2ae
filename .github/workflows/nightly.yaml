# The stages of .ci/run that take too long for every change, or whose results change without a commit.
name: Nightly
on:
  schedule:
  - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  nightly:
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        stage: [advisories, quick, crates, old_client, upgrade, scale, monitoring, browser, s3, machines, properties, mutants, soak, fuzz]
    steps:
    - uses: actions/checkout@v4
      with:
        fetch-depth: 0 # the commits of the releases
    - uses: ./.github/actions/setup
    - name: Run the stage as root, because tests create network namespaces
      run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run ${{ matrix.stage }}
    - if: failure() && matrix.stage == 'fuzz'
      uses: actions/upload-artifact@v4
      with:
        name: failing-inputs
        path: tests/fuzz/artifacts
