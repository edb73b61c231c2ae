# The image for the operator and the replicas, for amd64 or arm64. It contains only a static program.
# The compiler runs on the architecture of the builder, so a build for the other one needs no emulation.
FROM --platform=$BUILDPLATFORM rust:1.100-trixie AS build
ARG TARGETARCH
# For `synod --version`: --build-arg "SYNOD_COMMIT=$(git rev-parse HEAD)"
ARG SYNOD_COMMIT
WORKDIR /source
COPY . .
# The caches keep the compiled dependencies. Cargo compares times, and could take the crates of another checkout for these.
RUN --mount=type=cache,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,target=/source/target,sharing=locked \
    find src -type f -exec touch {} + && program=$(.ci/program "$TARGETARCH") && cp "$program" /synod

FROM scratch
COPY --from=build /synod /synod
USER 65532:65532
ENTRYPOINT ["/synod"]
