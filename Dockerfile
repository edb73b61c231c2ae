# The image for the operator and the replicas. It contains only a static binary.
FROM rust:1.95-bookworm AS build
WORKDIR /source
COPY . .
ENV RUSTFLAGS="-C target-feature=+crt-static -C link-arg=-Wl,-z,pack-relative-relocs -C link-arg=-Wl,--icf=all"
RUN cargo build --profile dist --locked --package synod --features operator --target x86_64-unknown-linux-gnu

FROM scratch
COPY --from=build /source/target/x86_64-unknown-linux-gnu/dist/synod /synod
USER 65532:65532
ENTRYPOINT ["/synod"]
