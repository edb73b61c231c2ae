# The image for the operator and the replicas. It contains only a static binary.
FROM rust:1.95-bookworm AS build
WORKDIR /source
COPY . .
# Full link-time optimization saves 4 MB, but makes the build several minutes slower.
ENV CARGO_PROFILE_DIST_LTO=fat CARGO_PROFILE_DIST_CODEGEN_UNITS=1
ENV RUSTFLAGS="-C target-feature=+crt-static -C force-unwind-tables=no -C link-arg=-Wl,-z,pack-relative-relocs -C link-arg=-Wl,--icf=all"
RUN cargo build --profile dist --locked --package synod-cli --features operator --target x86_64-unknown-linux-gnu

FROM scratch
COPY --from=build /source/target/x86_64-unknown-linux-gnu/dist/synod /synod
USER 65532:65532
ENTRYPOINT ["/synod"]
