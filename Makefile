# VikDB: `make run` starts a cluster of three, `make test` proves the build. Only `make suite` is a debug build.

export SWIFT ?= swift
# Package.swift then asks for exactly the tested versions of its dependencies.
export VIKDB_PINNED = 1
# It would send the `cd` of a script elsewhere.
unexport CDPATH

.PHONY: build run test suite lint api-check etcd-check archive-check monitoring-check ui-check dist deb deb-check \
	wheel image artifacts container-check install-check compat-check upgrade-check simulation-check release-check \
	fresh-system-check released-client-check instruction-check soak coverage sanitize bench docs format clean

build:
	@scripts/prerequisites.sh build
	scripts/build/swift-build.sh --product vikdb
	scripts/build/swift-build.sh --product vikbench
	@scripts/build/link-binaries.sh

# Builds `vikdb` alone, which saves a first start most of a minute. VIKDB_PORT=9080 takes the six ports from there on.
run:
	@scripts/run-cluster.sh --check
	@scripts/prerequisites.sh run
	scripts/build/swift-build.sh --product vikdb
	@scripts/build/link-binaries.sh
	@scripts/run-cluster.sh

test:
	@scripts/prerequisites.sh test
	@scripts/test.sh

# The edit loop: rebuilds in debug mode, and runs the tests that match. make suite NAME=GatewayRangeTests
suite:
	@test -n "$(NAME)" || { echo "Name a suite or a test, as in make suite NAME=GatewayRangeTests" >&2; exit 2; }
	@scripts/test/suite.sh '$(NAME)'

# Format, layers, references, long lines, scripts and the page's code.
lint:
	@scripts/prerequisites.sh build
	@scripts/prerequisites.sh lint
	@scripts/lint/lint.sh

# Whether docs/openapi.yaml and the node agree.
api-check: build
	@scripts/prerequisites.sh api-check
	@Tests/Integration/API/api-check.sh

# Whether etcd's clients work unchanged. QUICK=1 leaves out Patroni.
etcd-check: build
	@scripts/prerequisites.sh $(if $(QUICK),etcd-quick-check,etcd-check)
	@Tests/Integration/Etcd/etcd-check.sh $(if $(QUICK),--quick)

# Whether archives survive restricted keys, failing servers and signals. QUICK=1 tries only a bucket, with one rclone.
archive-check: build
	@scripts/prerequisites.sh archive-check
	@Tests/Integration/Archive/archive-check.sh $(if $(QUICK),--quick)

# Whether the alert rules and the dashboard of deploy/monitoring work, with a live cluster.
monitoring-check: build
	@scripts/prerequisites.sh monitoring-check
	@Tests/Integration/Monitoring/monitoring-check.sh

# The web page in headless Chromium. Its screenshots replace those in docs/images, unless IMAGES names a directory.
ui-check: build
	@scripts/prerequisites.sh ui-check
	@Tests/Integration/WebUI/ui-check.sh $(IMAGES)

# Programs for other machines, in ./dist. VIKDB_BINARIES=DIR packs those in DIR instead of building.
dist:
	@scripts/prerequisites.sh dist
	@scripts/release/dist.sh

deb: dist
	@scripts/prerequisites.sh deb
	@scripts/release/deb.sh

wheel:
	@scripts/prerequisites.sh wheel
	@scripts/build/python-tools.sh .build-wheel pip
	.build-wheel/bin/pip wheel --quiet --no-deps --wheel-dir dist clients/python

# Everything that a release offers but the image. With TAG=v1.2.3, it fails unless all of it has that version.
artifacts: deb
	$(MAKE) wheel
	$(if $(TAG),ls dist/vikdb-$(TAG:v%=%)-linux-*.tar.gz dist/vikdb-$(TAG:v%=%)-*.whl)
	cd dist && sha256sum vikdb* >SHA256SUMS

# The image of the tarball in ./dist, as a file there for `docker load`. Needs no Swift.
DOCKER ?= docker
image:
	$(DOCKER) build -f deploy/Containerfile -t vikdb dist
	$(DOCKER) save -o dist/vikdb-image.tar vikdb
	gzip -f dist/vikdb-image.tar
	cd dist && sha256sum vikdb* >SHA256SUMS

# Builds the image, and follows the manual for Compose and Kubernetes beside a writer. Needs root.
container-check:
	@scripts/prerequisites.sh container-check
	@Tests/Integration/Containers/container-check.sh

# Installs, upgrades and removes the package of `make deb` in a fresh Debian. Needs root.
deb-check:
	@scripts/prerequisites.sh deb-check
	@Tests/Integration/Install/deb-check.sh

# `make run` and `make test` for an ordinary user of a minimal Debian. Needs root.
fresh-system-check:
	@scripts/prerequisites.sh fresh-system-check
	@Tests/Integration/Install/fresh-system-check.sh

# Starts clusters from programs installed outside the checkout, and runs the examples of both clients as installed.
# PART=programs or PART=dependency runs one half.
install-check: build
	@scripts/prerequisites.sh install-check
	@Tests/Integration/Install/install-check.sh $(PART)

# Whether programs written for the last release of VikClient still compile. Needs the git history.
compat-check:
	@scripts/prerequisites.sh build
	@Tests/Integration/Compatibility/compat-check.sh $(RELEASE)

# The last release's Python tests, against this client and node. Needs the git history.
released-client-check: build
	@scripts/prerequisites.sh test
	@Tests/Integration/Compatibility/released-client-check.sh

# Whether an operation takes more instructions than recorded.
instruction-check: build
	@scripts/prerequisites.sh instruction-check
	scripts/measure/instructions.py --check

# A cluster of the last release, or of COMMIT, upgraded to this build. Needs the git history.
upgrade-check:
	@scripts/prerequisites.sh test
	@Tests/Integration/Compatibility/upgrade-check.sh $(COMMIT)

# The simulator on all its fixed seeds, of which `make test` runs a sample, and CI the 220 that its coverage check needs.
SEEDS ?= 400
simulation-check:
	@scripts/prerequisites.sh build
	exec env VIK_SIM_SEEDS=$(SEEDS) VIK_TEST_SECONDS=3600 scripts/test.sh --only RandomSeedsTests

# Every check that CI leaves out. Needs root.
release-check:
	@scripts/release/release-check.sh

# The simulator on fresh seeds: make soak MINUTES=30. SEED=n replays one with its trace.
MINUTES ?= 30
soak:
	@scripts/prerequisites.sh build
	scripts/build/swift-build.sh --product VikSoak
	.build/release/VikSoak $(if $(SEED),--replay $(SEED),--minutes $(MINUTES))

coverage:
	@scripts/prerequisites.sh test
	@scripts/test/coverage.sh

# Thread and address sanitizer.
sanitize:
	@scripts/prerequisites.sh test
	@scripts/test/sanitize.sh

bench: build
	./vikbench --nodes 3 --ops 100000

# The API documentation, as a web site.
docs:
	@scripts/prerequisites.sh build
	@scripts/docs/docs.sh

format:
	scripts/lint/swift-format.sh --in-place

# Keeps the data of `make run`; remove ./data by hand.
clean:
	rm -rf .build .build-coverage .build-thread .build-address .build-docs .build-api .build-upgrade \
		.build-python .build-python-client .build-etcd .build-archive .build-dist .build-wheel .build-containers \
		.build-release dist vikdb vikbench
