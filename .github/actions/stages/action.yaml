name: Run stages
description: Runs stages of .ci/run, with a cache of the built dependencies.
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
  - name: Let the nodes of the local cluster reach each other, which the rules of Docker prevent
    shell: bash
    run: sudo iptables --policy FORWARD ACCEPT
  - name: Run the stages as an ordinary user
    if: inputs.root != 'true'
    shell: bash
    run: SYNOD_TOOLS=$RUNNER_TEMP/tools .ci/run ${{ inputs.stages }}
  - name: Run the stages as root
    if: inputs.root == 'true'
    shell: bash
    run: |
      sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" "SYNOD_TOOLS=$RUNNER_TEMP/tools" .ci/run ${{ inputs.stages }}
      sudo chown -R "$USER" . ~/.cargo
