name: Run stages
description: Runs stages of .ci/run, with a cache of the built dependencies.
inputs:
  stages:
    description: The names of the stages.
    required: true
runs:
  using: composite
  steps:
  - uses: ./.github/actions/setup
  - uses: Swatinem/rust-cache@v2
    with:
      key: ${{ inputs.stages }}
      save-if: ${{ github.workflow == 'Check' }}
  - name: Let the nodes of the local cluster reach each other, which the rules of Docker prevent
    shell: bash
    run: sudo iptables --policy FORWARD ACCEPT
  - name: Run the stages as root, because tests create network namespaces
    shell: bash
    run: |
      sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" "SYNOD_TOOLS=$RUNNER_TEMP/tools" .ci/run ${{ inputs.stages }}
      sudo chown -R "$USER" . ~/.cargo
