# syntax=docker/dockerfile:1
#
# The image of `tenure`: the server, and the command line for `kubectl exec`.
#
#     docker build -f deploy/Dockerfile -t registry.example.com/tenure:0.1.0 .
#
# Needs BuildKit (Docker's default). RocksDB is compiled once, for some minutes, and kept
# in a cache of the builder.

FROM rust:1.95-trixie AS build
# What .ci/setup would install, in a layer of its own.
RUN apt-get update \
    && apt-get install -y --no-install-recommends g++ make libclang-dev \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
# The target directory is not cached: Cargo detects changes by file times, which are unreliable
# between checkouts. /data becomes the parent of the server's data directory.
RUN --mount=type=cache,id=tenure-rocksdb,target=/root/.cache/tenure,sharing=locked \
    --mount=type=cache,id=tenure-registry,target=/usr/local/cargo/registry,sharing=locked \
    .ci/cargo build --locked --release -p tenure-cli \
    && cp target/release/tenure /tenure \
    && mkdir /data

# glibc, libgcc and libstdc++ of the same Debian release, and nothing else: no shell, no package manager.
FROM gcr.io/distroless/cc-debian13:nonroot
COPY --from=build /tenure /usr/local/bin/tenure
COPY --from=build --chown=65532:65532 /data /var/lib/tenure
# By number, so that Kubernetes can tell that it isn't root.
USER 65532:65532
# Clients, peers, health checks, metrics.
EXPOSE 8200 8201 8202 9200
ENTRYPOINT ["/usr/local/bin/tenure"]
CMD ["server", "-config=/etc/tenure/config/tenure.hcl"]
