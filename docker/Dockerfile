# Builds an orc node from source. The node runs as a dedicated user on a slim base image.
# Builds with BuildKit and with the legacy builder: docker build -f docker/Dockerfile -t orc .

ARG BUILD_IMAGE=rust:1.100-bookworm
ARG RUNTIME_IMAGE=debian:bookworm-slim

FROM ${BUILD_IMAGE} AS build
WORKDIR /src
ENV ORC_CACHE=/rocksdb
# The RocksDB layer depends only on the manifests, so code changes do not rebuild it.
COPY Cargo.toml Cargo.lock ./
COPY .cargo .cargo
COPY tools/compilers.sh tools/rocksdb.sh tools/rustc_wrapper.sh tools/
COPY secret_forms/Cargo.toml secret_forms/
COPY domain/Cargo.toml domain/
COPY runtime/Cargo.toml runtime/
COPY raft/Cargo.toml raft/
COPY workflow/Cargo.toml workflow/
COPY api/Cargo.toml api/
COPY internal/Cargo.toml internal/
COPY actors/Cargo.toml actors/
COPY services/Cargo.toml services/
COPY gateway/Cargo.toml gateway/
COPY client/Cargo.toml client/
COPY executors/Cargo.toml executors/
COPY integrations/Cargo.toml integrations/
COPY cli/Cargo.toml cli/
COPY ui/Cargo.toml ui/
COPY node/Cargo.toml node/
COPY node/commit/Cargo.toml node/commit/
COPY tests/Cargo.toml tests/
COPY benches/Cargo.toml benches/
COPY tests/checker/Cargo.toml tests/checker/
COPY tests/simulation/Cargo.toml tests/simulation/
RUN for crate in */ node/commit tests/checker tests/simulation; do mkdir -p "$crate/src" && touch "$crate/src/lib.rs" "$crate/src/main.rs"; done \
 && tools/compilers.sh --install && tools/rocksdb.sh optimized \
 && rm -r */src node/commit/src tests/checker/src tests/simulation/src
COPY . .
# The context has no .git, so `orc version` shows this commit.
ARG ORC_BUILD_COMMIT
RUN cargo build --release --locked -p orc-node --bin orc \
 && strip --strip-debug target/release/orc -o /orc

FROM ${RUNTIME_IMAGE}
# https needs the CA certificates, and schedules use the time zones. Checkouts and plain repositories need git and ssh.
# Sandboxes need bubblewrap, and the perl that comes with git. The Helm chart creates its Secrets with curl.
ARG PACKAGES="bubblewrap ca-certificates curl git openssh-client tzdata"
RUN dpkg -s $PACKAGES >/dev/null 2>&1 \
 || { apt-get update \
   && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends $PACKAGES \
   && rm -rf /var/lib/apt/lists/*; }
# The uid is fixed so that the owner of a volume is the same in every version of the image.
RUN groupadd --gid 10001 orc \
 && useradd --uid 10001 --gid orc --home-dir /var/lib/orc --create-home --shell /usr/sbin/nologin orc
COPY --from=build /orc /usr/local/bin/orc
COPY docker/healthcheck.sh /usr/local/bin/orc-healthcheck
USER 10001:10001
WORKDIR /var/lib/orc
VOLUME /var/lib/orc
EXPOSE 7420 7520
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=3s --timeout=3s --start-period=30s --retries=3 CMD ["orc-healthcheck"]
ENTRYPOINT ["orc"]
CMD ["--help"]
