# One image for all nodes. BINARIES=built compiles them in a stage of the official Rust image; BINARIES=host takes those
# that scripts/up has built on this machine (copied to scripts/docker/bin).
ARG BINARIES=built

FROM rust:1.95-bookworm AS built
# The Cargo profile: dist has link-time and profile-guided optimization, and release builds faster.
ARG PROFILE=dist
WORKDIR /src
COPY . .
RUN CARGO_INCREMENTAL=0 cargo build --profile "$PROFILE" --locked --package=breakwater \
 && if [ "$PROFILE" = dist ]; then scripts/pgo; fi \
 && mkdir /out \
 && cd "target/$PROFILE" \
 && cp breakwater host-agent edge-node control-node dynamo-node kms-node sql-node dax-node cache-node compute-node blob-node /out/

FROM debian:bookworm-slim AS host
COPY scripts/docker/bin /out

# hadolint ignore=DL3006
FROM ${BINARIES} AS binaries

FROM debian:bookworm-slim
COPY scripts/docker/install-engines /usr/local/sbin/
RUN install-engines
COPY --from=binaries /out/ /usr/local/bin/
COPY cluster/console/assets/uplot/NOTICE cluster/console/assets/uplot/LICENSE /usr/share/doc/breakwater/uplot/
# Huge pages would add 4 MB to the agent.
ENV MIMALLOC_ALLOW_THP=0
ENTRYPOINT ["/usr/local/bin/host-agent"]
CMD ["--config", "/var/lib/breakwater/agent.toml"]
