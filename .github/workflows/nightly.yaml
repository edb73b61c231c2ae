# The stages of .ci/run whose results change without a commit.
name: Nightly
on:
  schedule:
  - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  nightly:
    uses: ./.github/workflows/level.yaml
    with:
      level: nightly
