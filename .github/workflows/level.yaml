# The stages of `.ci/run release` or `.ci/run nightly`, each in its own job. The former level also builds the Dockerfile.
name: Level
on:
  workflow_call:
    inputs:
      level: {type: string, required: true}
  workflow_dispatch:
    inputs:
      level: {type: choice, options: [release, nightly]}
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
    - uses: actions/checkout@v7
    - id: list
      env:
        LEVEL: ${{ inputs.level }}
      run: echo "stages=$(.ci/run --list | sed -n "s/^$LEVEL. //p" | jq -Rc 'split(" ")')" >>"$GITHUB_OUTPUT"
  stage:
    needs: list
    runs-on: ubuntu-24.04
    env:
      SYNOD_BACKLOG_MIB: 2048 # the disk of a runner is too small for the default
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.list.outputs.stages) }}
    steps:
    - uses: actions/checkout@v7
      with:
        fetch-depth: 0 # the commits of the releases
    - uses: ./.github/actions/stages
      with:
        stages: ${{ matrix.stage }}
    - if: failure() && matrix.stage == 'fuzz'
      uses: actions/upload-artifact@v7
      with:
        name: failing-inputs
        path: tests/offline/fuzz/artifacts
  dockerfile:
    if: inputs.level == 'release'
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
    - uses: actions/checkout@v7
    - run: docker build --build-arg "SYNOD_COMMIT=${GITHUB_SHA::8}" --tag synod . && docker run --rm synod --version
