name: Run stages
description: Runs stages of .ci/run, with a cache of the built dependencies and the tools.
inputs:
  stages:
    description: The names of the stages.
    required: true
  root:
    description: Whether the stages run as root, which they need for network namespaces.
    default: "true"
runs:
  using: composite
  steps:
  - uses: ./.github/actions/setup
  - uses: Swatinem/rust-cache@v2
    with:
      key: ${{ inputs.stages }}
      save-if: ${{ github.workflow == 'Check' }}
  # The action above has the compiled dependencies, so this one leaves out that part of the cache.
  - if: github.workflow == 'Check'
    uses: actions/cache@v6
    with:
      path: |
        ${{ runner.temp }}/synod/tools
        ${{ runner.temp }}/synod/python
        ${{ runner.temp }}/synod/releases
      key: tools-${{ inputs.stages }}-${{ hashFiles('.ci/tools', '.ci/staticcheck/go.mod', 'tests/**/go.mod', 'tests/bench/etcd/server/*.go', 'tests/e2e/kstatus/*.go', 'src/sdk/python/**/requirements.txt', 'tests/compat/releases.txt') }}
  - name: Let the nodes of the local cluster reach each other, which the rules of Docker prevent
    shell: bash
    run: sudo iptables --policy FORWARD ACCEPT
  - name: Run the stages as an ordinary user
    if: inputs.root != 'true'
    shell: bash
    run: SYNOD_CACHE=$RUNNER_TEMP/synod .ci/run ${{ inputs.stages }}
  - name: Run the stages as root
    if: inputs.root == 'true'
    shell: bash
    run: |
      mkdir -p "$RUNNER_TEMP/synod"
      sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" "SYNOD_CACHE=$RUNNER_TEMP/synod" .ci/run ${{ inputs.stages }}
      sudo chown -R "$USER" . ~/.cargo "$RUNNER_TEMP/synod"
