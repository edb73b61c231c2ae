# For a tag vVERSION: runs the checks, then publishes the files of `make release` and the image.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  check:
    uses: ./.github/workflows/check.yaml
  stages:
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
    - uses: actions/checkout@v4
    - uses: ./.github/actions/setup
    - run: sudo apt-get update && sudo apt-get install -y gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
    - run: make release
    - name: Push the image for both architectures
      env:
        TOKEN: ${{ github.token }}
      run: |
        for architecture in amd64 arm64; do
          image=$(docker load --quiet --input target/release-artifacts/*-image-$architecture.tar | sed 's/^Loaded image: //')
          docker login "${image%%/*}" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          docker tag "$image" "$image-$architecture"
          docker push "$image-$architecture"
        done
        docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
    - name: Tag the Go modules
      run: git push origin HEAD:refs/tags/src/sdk/go{,/leaderlock,/otelsynod}/"$GITHUB_REF_NAME"
    - run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes target/release-artifacts/*
      env:
        GH_TOKEN: ${{ github.token }}
