# One pull request a month for the compatible updates of each ecosystem, and one for each other update.
version: 2
updates:
  - package-ecosystem: cargo
    directories: [/]
    schedule: {interval: monthly}
    groups:
      compatible: {update-types: [minor, patch]}
    ignore:
      # Pinned: nodes of different releases exchange its messages.
      - dependency-name: "raft*"
  - package-ecosystem: gomod
    directories: [/src/sdk/go, /src/sdk/go/leaderlock, /src/sdk/go/otelsynod]
    schedule: {interval: monthly}
    groups:
      compatible: {update-types: [minor, patch]}
  - package-ecosystem: npm
    directories: [/src/console, /src/sdk/typescript, /src/sdk/typescript/tools]
    schedule: {interval: monthly}
    groups:
      compatible: {update-types: [minor, patch]}
    versioning-strategy: increase-if-necessary
  - package-ecosystem: pip
    directories: [/src/sdk/python, /src/sdk/python/tests/tools]
    schedule: {interval: monthly}
    groups:
      compatible: {update-types: [minor, patch]}
    versioning-strategy: increase-if-necessary
  - package-ecosystem: github-actions
    directories: [/, "/.github/actions/*"]
    schedule: {interval: monthly}
    groups:
      compatible: {update-types: [minor, patch]}
