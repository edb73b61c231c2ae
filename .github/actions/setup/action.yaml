name: Set up
description: Installs what the scripts in .ci require. They install the other tools.
runs:
  using: composite
  steps:
  - uses: mamba-org/setup-micromamba@v3
    with:
      init-shell: none
  - uses: actions/setup-python@v7
    with:
      python-version-file: src/sdk/python/pyproject.toml
  - uses: actions/setup-node@v7
    with:
      node-version-file: src/sdk/typescript/package.json
  - name: Install the Rust version of Cargo.toml
    shell: bash
    run: |
      version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
      rustup toolchain install "$version" --profile minimal --component clippy,rustfmt
      rustup default "$version"
