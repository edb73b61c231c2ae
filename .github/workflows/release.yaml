# For a tag vVERSION: runs the checks, then publishes the files of `make release` and the image.
#
# The image goes to the repository in charts/synod/values.yaml. Unless that is on ghcr.io and has the owner of this repository,
# set the secrets REGISTRY_USER and REGISTRY_TOKEN.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  registry:
    runs-on: ubuntu-24.04
    steps:
    - uses: actions/checkout@v7
    - name: Check that a token can push the image
      env:
        HAS_SECRETS: ${{ secrets.REGISTRY_USER != '' && secrets.REGISTRY_TOKEN != '' }}
      run: |
        repository=$(sed -n 's/^  repository: //p' charts/synod/values.yaml)
        own=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}
        if [[ $HAS_SECRETS != true && $repository != "$own"/* ]]; then
          echo "::error::cannot push to $repository: use a repository in $own in the chart and in config, or set the secrets REGISTRY_USER and REGISTRY_TOKEN"
          exit 1
        fi
  check:
    needs: registry
    uses: ./.github/workflows/check.yaml
  stages:
    needs: registry
    uses: ./.github/workflows/level.yaml
    with:
      level: release
  release:
    needs: [check, stages]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    steps:
    - uses: actions/checkout@v7
    - uses: ./.github/actions/setup
    - run: sudo apt-get update && sudo apt-get install -y gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
    - run: make release
    - name: Push the image for both architectures
      env:
        REGISTRY_USER: ${{ secrets.REGISTRY_USER || github.actor }}
        TOKEN: ${{ secrets.REGISTRY_TOKEN || github.token }}
      run: |
        for architecture in amd64 arm64; do
          image=$(docker load --quiet --input target/release-artifacts/*-image-$architecture.tar | sed 's/^Loaded image: //')
          docker login "${image%%/*}" --username "$REGISTRY_USER" --password-stdin <<<"$TOKEN"
          docker tag "$image" "$image-$architecture"
          docker push "$image-$architecture"
        done
        docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
        # A new package is private, and a cluster pulls without credentials.
        docker logout "${image%%/*}"
        if ! docker manifest inspect "$image" >/dev/null; then
          echo "::error::$image is not public: change the visibility of its package, and run this job again"
          exit 1
        fi
    - name: Tag the Go modules
      run: git push origin HEAD:refs/tags/src/sdk/go{,/leaderlock,/otelsynod}/"$GITHUB_REF_NAME"
    - run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes target/release-artifacts/*
      env:
        GH_TOKEN: ${{ github.token }}
