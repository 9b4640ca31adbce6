# The first run on a machine installs missing Debian packages and compiles RocksDB.
CARGO := .ci/cargo
TENURE := "$${CARGO_TARGET_DIR:-target}/debug/tenure"
RELEASE := "$${CARGO_TARGET_DIR:-target}/release/tenure"
CLIENT := "$${CARGO_TARGET_DIR:-target}/client/tenure"
# Cargo's directory for the dist profile, which also receives the packages.
DIST := "$${CARGO_TARGET_DIR:-target}/dist"
DIST_VERSION = $(shell deploy/package/version)
DIST_STEM = $(DIST)/tenure-$(DIST_VERSION)-linux-$(shell uname -m)
PREFIX ?= /usr/local
SUITE_TARGETS := $(shell awk -F'|' '/^[a-z]/ { print $$2 }' tests/suites.txt)
.DEFAULT_GOAL := help
.PHONY: help build release client install dist-build dist dist-image dist-client dist-wheel dist-chart dist-sbom \
	demo demo-agent test test-system test-all stress test-console-build test-features t test-unit simulate suite release-check benchmark \
	test-setup conformance compare test-deploy test-proto docs site ui ui-screenshot lint rustdoc deny fmt check \
	bench-build $(SUITE_TARGETS)

help: ## list the targets
	@grep -E '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 24

# Cargo chooses features by the selected crates, and by whether a test or example is among the targets.
# Debug builds select the workspace and one of those, so that they share all libraries.
build: ## a debug binary, into target/debug/tenure
	$(CARGO) build --locked --workspace --bin tenure --example demo

release: ## an optimized binary, into target/release/tenure
	$(CARGO) build --locked --release -p tenure-cli

# Plain Cargo, because .ci/cargo would compile RocksDB.
client: ## the command without the server, for Linux or macOS, into target/client/tenure; needs no C++
	cargo build --locked --profile=client -p tenure-cli --no-default-features

# sudo usually has no Rust toolchain, so under sudo this installs the binary that `make release` built.
install: $(if $(SUDO_USER),,release) ## the binary, man pages, shell completions and the manual, under PREFIX (/usr/local)
	deploy/package/install $(RELEASE) "$(DESTDIR)$(PREFIX)"

dist-build:
	@command -v python3 >/dev/null || .ci/apt-install python3
	.ci/build-static --profile=dist

dist: dist-build ## the static, fastest binary (slow to compile), its tarball, Debian package and checksums, into target/dist
	deploy/package/dist $(DIST)/tenure $(DIST)

# The other release files; see docs/internals/releasing.md.
dist-image: dist-build
	rm -f $(DIST)/tenure-*.image.tar $(DIST)/tenure-*.drop-in-*.tar
	deploy/package/image $(DIST)/tenure tenure:$(DIST_VERSION) $(DIST_STEM).image.tar
	deploy/package/image --drop-in $(DIST)/tenure tenure:$(DIST_VERSION)-drop-in $(DIST_STEM).drop-in-image.tar
	deploy/package/drop-in/sources $(DIST_STEM).drop-in-image.tar $(DIST_STEM).drop-in-sources.tar
	deploy/package/checksums $(DIST)

dist-client: client
	rm -f $(DIST)/tenure-client-*.tar.gz
	deploy/package/client $(CLIENT) $(DIST)
	deploy/package/checksums $(DIST)

dist-wheel:
	rm -f $(DIST)/tenure_*.whl
	build=$$(.ci/python-tool build==1.3.0 pyproject-build) && "$$build" --wheel --outdir $(DIST) sdk/python
	deploy/package/checksums $(DIST)

dist-chart:
	rm -f $(DIST)/tenure-*.tgz
	helm=$$(command -v helm || .ci/helm) && "$$helm" package deploy/helm/tenure --destination $(DIST) \
	  --version $(DIST_VERSION) --app-version $(DIST_VERSION)
	deploy/package/checksums $(DIST)

dist-sbom:
	mkdir -p $(DIST) && rm -f $(DIST)/tenure-*.cdx.json
	deploy/package/sbom $(DIST)/tenure-$(DIST_VERSION).cdx.json
	deploy/package/checksums $(DIST)

demo: build ## a three-node cluster: unsealing, tokens, revocation, failover
	"$${CARGO_TARGET_DIR:-target}/debug/examples/demo"

demo-agent: ## the agent: login, a leased database user, caching, revocation
	$(CARGO) build --locked --workspace --bin tenure --example demo_agent
	"$${CARGO_TARGET_DIR:-target}/debug/examples/demo_agent"

test: ## unit, integration and simulator tests, and clusters of real processes; needs only what the build needs
	.ci/stages test

test-system: ## the other tests: elections, faults, databases, SDKs, the console; installs packages
	.ci/stages system

test-all: ## both of the above, on one optimized build
	OPTIMIZE=$(or $(OPTIMIZE),1) .ci/stages test
	.ci/stages system

stress: test-setup ## repeat the tests whose names contain T under load, N (20) times: `make stress T=step_down`
	$(if $(T),,$(error name a test, as in `make stress T=step_down`))
	.ci/stress $(or $(N),20) $(T)

test-console-build:
	.ci/console check

# A workspace build enables the features of every crate and test, which hides a missing one.
test-features:
	$(CARGO) check --locked -p tenure-cli
	$(CARGO) check --locked -p tenure-cli --no-default-features
	$(CARGO) check --locked -p tenure-client

# The end-to-end tests need the binary of another crate.
t: ## one crate's unit tests by name: `make t P=backends T=pki`; P=tests selects the cluster tests
	$(if $(P),,$(error name a crate, as in `make t P=backends T=pki`))
ifeq ($(P),tests)
	$(CARGO) build --locked --workspace --bin tenure --test e2e --test faults
	.ci/nextest --test e2e --test faults $(T)
else
	.ci/nextest --lib -E 'package(=tenure-$(P))' $(T)
endif

test-unit: ## only the unit tests of `make test`
	$(CARGO) test --locked --workspace --lib --no-run
	.ci/isolated $(CARGO) test --locked --workspace --lib

simulate: ## the simulator, on new seeds for SECONDS (600), JOBS at a time; SEED=n replays one
	OPTIMIZE=$(or $(OPTIMIZE),1) $(CARGO) build --locked --workspace --bin tenure-sim --test seeds
	"$${CARGO_TARGET_DIR:-target}/debug/tenure-sim" $(if $(SEED),replay $(SEED) --trace $(addprefix --log=,$(LOG)),run \
	  --seconds $(or $(SECONDS),600) $(addprefix --jobs=,$(JOBS)) $(if $(HISTORIES),--histories) $(if $(FAILOVERS),--failovers)) $(addprefix --length=,$(LENGTH))

# The suites and benchmarks are defined in tests/suites.txt.
suite: ## a suite that `make test-all` leaves out: `make suite S=upgrade`; without S, lists them
	@.ci/suite suite '$(S)'

release-check: ## every suite on the binaries that users get, with a table of results (hours); resumes; S="a b" selects, LONG=1 adds the longest
	@.ci/release-check $(if $(filter-out 0,$(LONG)),--long) $(S)

benchmark: ## a benchmark, on a release build: `make benchmark B=compare`, with options in ARGS; without B, lists them
	@.ci/suite benchmark '$(B)'

$(SUITE_TARGETS):
	@.ci/suite target $@

test-setup:
	.ci/setup --tests >/dev/null
	.ci/syslog-ng >/dev/null
	.ci/test-tools

conformance: build ## the HTTP API against the conformance suite, with totals
	.ci/isolated tests/conformance/run --tenure $(TENURE) --probes tests/conformance/suite
	.ci/isolated tests/conformance/restrictions $(TENURE)

compare: build ## the same requests and command lines against Tenure and OpenBao, which it downloads (minutes)
	bao="$$(.ci/bao)"; for tool in compare commands templates; do \
	  tests/conformance/$$tool --tenure "$${CARGO_TARGET_DIR:-target}/debug/tenure" --bao "$$bao" || exit 1; done; \
	  TENURE_TEST_BAO="$$bao" $(CARGO) test --locked --workspace --test e2e -- --include-ignored token_commands

test-deploy: ## the manifests of deploy/ against the Kubernetes schemas
	.ci/kubernetes-validate

test-proto: ## lint the proto files, and check for breaking changes
	.ci/buf

docs: ## regenerate the generated pages in docs/, and the Go stubs
	TENURE_WRITE_DOCS=1 $(CARGO) test --locked -q --workspace --test docs
	TENURE_WRITE_DOCS=1 $(CARGO) test --locked -q --workspace --lib --test integration --test checks -- \
	  reference:: inject:: docs::
	sdk/go/generate

site: ## the manual as a searchable site, into target/site; needs Python 3, and mdBook 0.5 or micromamba
	.ci/site

ui: ## rebuild the web console's bundle in ui/dist, after a change in ui/ or proto/
	.ci/console build

ui-screenshot: build test-setup
	.ci/console test $(TENURE) --readme

lint: ## clippy; warnings are errors
	$(CARGO) clippy --locked --workspace --all-targets -- -D warnings

# Without the harness, the simulator and the load generator, the features are those that test-features checks.
rustdoc: ## the Rust documentation, into target/doc; warnings and broken links are errors
	RUSTDOCFLAGS='-D warnings -A rustdoc::private_intra_doc_links' \
	  $(CARGO) doc --locked --keep-going --workspace --exclude tenure-tests --exclude tenure-sim --exclude tenure-bench \
	  --lib --no-deps --document-private-items

deny: ## the licences, sources and banned crates of the dependencies; `make check` adds advisories
	.ci/deny bans licenses sources

fmt: ## format the code
	cargo fmt --all

check: lint ## formatting, lints, licences and advisories
	cargo fmt --all --check
	.ci/deny

# Together, they have the features of `make release`. Built alone, the load generator would compile its dependencies again.
bench-build:
	$(CARGO) build --locked --release -p tenure-cli -p tenure-bench
