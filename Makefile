# VikDB: `make run` starts a cluster of three, `make test` proves the build. `make help` lists all targets.

export SWIFT ?= swift
# Package.swift then asks for exactly the tested versions of its dependencies.
export VIKDB_PINNED = 1
# It would send the `cd` of a script elsewhere.
unexport CDPATH

.PHONY: help build run bench clean test suite format lint docs coverage simulation-check soak fuzz sanitize \
	instruction-check measure api-check etcd-check archive-check monitoring-check ui-check compat-check \
	released-client-check upgrade-check dist deb wheel artifacts image install-check deb-check container-check \
	fresh-system-check release-check

### Use VikDB

## Builds ./vikdb and ./vikbench. This is what a bare `make` does.
build:
	@scripts/prerequisites.sh build
	scripts/build/swift-build.sh --product vikdb
	scripts/build/swift-build.sh --product vikbench
	@scripts/build/link-binaries.sh

# Builds `vikdb` alone, which saves a first start most of a minute.
## Starts three nodes on this machine. VIKDB_PORT=9080 takes the six ports from there on.
run:
	@scripts/run-cluster.sh --check
	@scripts/prerequisites.sh run
	scripts/build/swift-build.sh --product vikdb
	@scripts/build/link-binaries.sh
	@scripts/run-cluster.sh

## Measures the commit latency of three nodes.
bench: build
	./vikbench --nodes 3 --ops 100000

## Deletes everything that was built, but keeps ./data.
clean:
	rm -rf .build .build-coverage .build-thread .build-address .build-docs .build-api .build-upgrade \
		.build-python .build-python-client .build-etcd .build-archive .build-dist .build-wheel .build-containers \
		.build-go .build-java .build-measure .build-fuzz .build-release dist vikdb vikbench

### Change the code

## Builds and runs the tests.
test:
	@scripts/prerequisites.sh test
	@scripts/test.sh

## Runs the tests that match NAME=…, in a quick debug build.
suite:
	@test -n "$(NAME)" || { echo "Name a suite or a test, as in make suite NAME=GatewayRangeTests" >&2; exit 2; }
	@scripts/test/suite.sh '$(NAME)'

## Formats the Swift sources.
format:
	scripts/lint/swift-format.sh --in-place

## Checks the format, layers, names, paths, links, scripts and web UI.
lint:
	@scripts/prerequisites.sh build
	@scripts/prerequisites.sh lint
	@scripts/lint/lint.sh

## Builds the API documentation as a web site.
docs:
	@scripts/prerequisites.sh build
	@scripts/docs/docs.sh

## Prints the line coverage of each folder.
coverage:
	@scripts/prerequisites.sh test
	@scripts/test/coverage.sh

### Look for rare faults

# `make test` runs a sample of them, and CI the 220 that its coverage check needs.
SEEDS ?= 400
## Runs the simulator on its fixed seeds. SEEDS=400 says how many.
simulation-check:
	@scripts/prerequisites.sh build
	exec env VIK_SIM_SEEDS=$(SEEDS) VIK_TEST_SECONDS=3600 scripts/test.sh --only RandomSeedsTests

MINUTES ?= 30
## Runs the simulator on fresh seeds for MINUTES=30. SEED=n replays one with its trace.
soak:
	@scripts/prerequisites.sh build
	scripts/build/swift-build.sh --product VikSoak
	.build/release/VikSoak $(if $(SEED),--replay $(SEED),--minutes $(MINUTES))

fuzz: MINUTES = 10
## Runs libFuzzer on each family of parsers for MINUTES=10. TARGET=http chooses one.
fuzz:
	@scripts/prerequisites.sh build
	@scripts/test/fuzz.sh --minutes $(MINUTES) $(TARGET)

## Runs the tests under the thread and address sanitizers.
sanitize:
	@scripts/prerequisites.sh test
	@scripts/test/sanitize.sh

## Fails if an operation takes more instructions than recorded.
instruction-check: build
	@scripts/prerequisites.sh instruction-check
	scripts/measure/instructions.py --check

## Measures every interface beside etcd. ONLY=regex chooses rows, and FLAGS=--help lists more.
measure: build
	@scripts/prerequisites.sh measure
	scripts/build/swift-build.sh --product VikScenarioDriver
	@PATH=/usr/bin:$$PATH scripts/build/python-tools.sh .build-measure httptools==0.9.0
	@.build-measure/bin/python -B scripts/measure/measure.py --only '$(ONLY)' $(FLAGS)

### Check VikDB with other programs

## Compares a node with docs/openapi.yaml.
api-check: build
	@scripts/prerequisites.sh api-check
	@Tests/Integration/API/api-check.sh

## Runs etcd's clients. QUICK=1 leaves out Patroni.
etcd-check: build
	@scripts/prerequisites.sh $(if $(QUICK),etcd-quick-check,etcd-check)
	@Tests/Integration/Etcd/etcd-check.sh $(if $(QUICK),--quick)

## Tries archives with failing servers and signals. QUICK=1 tries only a bucket.
archive-check: build
	@scripts/prerequisites.sh archive-check
	@Tests/Integration/Archive/archive-check.sh $(if $(QUICK),--quick)

## Tries the alerts and the dashboard on a live cluster.
monitoring-check: build
	@scripts/prerequisites.sh monitoring-check
	@Tests/Integration/Monitoring/monitoring-check.sh

## Tries the web UI in Chromium. Replaces docs/images, unless IMAGES names a directory.
ui-check: build
	@scripts/prerequisites.sh ui-check
	@Tests/Integration/WebUI/ui-check.sh $(IMAGES)

### Check against the last release (needs the git history)

## Fails if programs written for its VikClient no longer compile.
compat-check:
	@scripts/prerequisites.sh build
	@Tests/Integration/Compatibility/compat-check.sh $(RELEASE)

## Runs its Python tests against this client and node.
released-client-check: build
	@scripts/prerequisites.sh test
	@Tests/Integration/Compatibility/released-client-check.sh

## Upgrades a cluster of it, or of COMMIT=…, to this build, and back.
upgrade-check:
	@scripts/prerequisites.sh test
	@Tests/Integration/Compatibility/upgrade-check.sh $(COMMIT)

### Package

## Builds the tarball in ./dist. VIKDB_BINARIES=DIR packs the programs in DIR instead.
dist:
	@scripts/prerequisites.sh dist
	@scripts/release/dist.sh

## Builds the Debian package in ./dist.
deb: dist
	@scripts/prerequisites.sh deb
	@scripts/release/deb.sh

## Builds the Python client's wheel in ./dist.
wheel:
	@scripts/prerequisites.sh wheel
	@scripts/build/python-tools.sh .build-wheel pip
	.build-wheel/bin/pip wheel --quiet --no-deps --wheel-dir dist clients/python

## Builds all three. With TAG=v1.2.3, it fails unless they have that version.
artifacts: deb
	$(MAKE) wheel
	$(if $(TAG),ls dist/vikdb-$(TAG:v%=%)-linux-*.tar.gz dist/vikdb-$(TAG:v%=%)-*.whl)
	cd dist && sha256sum vikdb* >SHA256SUMS

DOCKER ?= docker
## Builds a container image from the tarball, as a file for `docker load`. Needs no Swift.
image:
	$(DOCKER) build -f deploy/Containerfile -t vikdb dist
	$(DOCKER) save -o dist/vikdb-image.tar vikdb
	gzip -f dist/vikdb-image.tar
	cd dist && sha256sum vikdb* >SHA256SUMS

### Check a release

## Uses the installed programs and clients. PART=programs or PART=dependency runs one half.
install-check: build
	@scripts/prerequisites.sh install-check
	@Tests/Integration/Install/install-check.sh $(PART)

## Installs, upgrades and removes the Debian package on a fresh system. Needs root.
deb-check:
	@scripts/prerequisites.sh deb-check
	@Tests/Integration/Install/deb-check.sh

## Builds the image, and follows the manual for Compose and Kubernetes. Needs root.
container-check:
	@scripts/prerequisites.sh container-check
	@Tests/Integration/Containers/container-check.sh

## Runs `make run` and `make test` as an ordinary user of a minimal Debian. Needs root.
fresh-system-check:
	@scripts/prerequisites.sh fresh-system-check
	@Tests/Integration/Install/fresh-system-check.sh

## Runs every check that CI leaves out. Needs root.
release-check:
	@scripts/release/release-check.sh

# Prints the headings, which begin with three #, and each target with the line above it that begins with two.
help:
	@awk -F : '/^### / { print gap substr($$0, 5); gap = "\n" } \
		/^## / { text = substr($$0, 4); getline; printf "  %-21s %s\n", $$1, text }' Makefile
