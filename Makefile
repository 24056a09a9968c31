# "make help" lists the targets. docs/internals/testing.md describes the tests.
GO      ?= go
# The file VERSION declares the version.
VERSION ?= $(shell contrib/packages/version)
LDFLAGS  = -s -w -X main.version=$(VERSION)
SRC      = $(shell find cmd cluster failover netid replication internal contrib/routes -type f -not -name '*_test.go' -not -path '*/testdata/*' 2>/dev/null) go.mod go.sum

export CGO_ENABLED = 0

# Every target with a description is phony.
.PHONY: all FORCE $(shell sed -n 's/^\([a-z][a-z -]*\):.* \#\# .*/\1/p' $(firstword $(MAKEFILE_LIST)))
all: build

##@ Build and install

help: ## List the targets
	@awk -F ':.* ## ' '/^##@/ {printf "\n%s\n", substr($$0, 5)} /^[a-z][a-z -]*:.* ## / {printf "  %-18s %s\n", $$1, $$2}' $(firstword $(MAKEFILE_LIST))

build: bin/hanode bin/witness ## Build bin/hanode and bin/witness

demo: build ## Show how a cluster in namespaces survives ten faults
	./bin/hanode demo --report demo-report.json

# The version is compiled in, so a new version needs a new build.
bin/.version: FORCE
	@mkdir -p bin; echo '$(VERSION)' | cmp -s - $@ || echo '$(VERSION)' > $@
FORCE:

bin/hanode: $(SRC) bin/.version
	$(GO) build -trimpath -ldflags '$(LDFLAGS)' -o $@ ./cmd/hanode
bin/witness: $(SRC) bin/.version
	$(GO) build -trimpath -ldflags '$(LDFLAGS)' -o $@ ./cmd/witness

# The programs of a release, for comparisons and upgrade tests.
RELEASE ?= 5eec390
bin/$(RELEASE)/hanode:
	install -d $(@D)
	d=$$(mktemp -d) && trap 'rm -rf $$d' EXIT && git archive $(RELEASE) | tar -x -C $$d && \
	  $(GO) build -C $$d -trimpath -ldflags '-s -w -X main.version=$(RELEASE)' -o $(abspath $(@D)) ./cmd/...

# install and packages can build for another architecture. Manual pages and completion are then written by a second, native program.
ARCH     ?= $(or $(GOARCH),$(shell $(GO) env GOARCH))
HOSTARCH := $(shell $(GO) env GOHOSTARCH)
ifeq ($(ARCH),$(HOSTARCH))
BUILT  = bin
NATIVE = bin
else
BUILT  = bin/linux-$(ARCH)
NATIVE = bin/linux-$(HOSTARCH)
ifeq ($(origin CC),default)
CC = $(patsubst amd64,x86_64,$(patsubst arm64,aarch64,$(ARCH)))-linux-gnu-gcc
endif
endif
bin/linux-%/hanode: $(SRC) bin/.version
	GOARCH=$* $(GO) build -trimpath -ldflags '$(LDFLAGS)' -o $@ ./cmd/hanode
bin/linux-%/witness: $(SRC) bin/.version
	GOARCH=$* $(GO) build -trimpath -ldflags '$(LDFLAGS)' -o $@ ./cmd/witness

PREFIX   ?= /usr
UNITDIR  ?= $(PREFIX)/lib/systemd/system
SYSCONFDIR ?= /etc
MANDIR   ?= $(PREFIX)/share/man/man8
install: $(BUILT)/hanode $(BUILT)/witness $(NATIVE)/hanode ## Install below DESTDIR, without starting anything
	install -d $(DESTDIR)$(PREFIX)/bin $(DESTDIR)$(UNITDIR) $(DESTDIR)$(MANDIR) $(DESTDIR)$(PREFIX)/share/bash-completion/completions $(DESTDIR)$(PREFIX)/share/hanode
	install -m 755 $(BUILT)/hanode $(DESTDIR)$(PREFIX)/bin/hanode
	install -m 755 $(BUILT)/witness $(DESTDIR)$(PREFIX)/bin/hanode-witness
	install -m 644 contrib/systemd/hanode.service contrib/systemd/hanode-witness.service contrib/systemd/hanode-web.service $(DESTDIR)$(UNITDIR)
	install -D -m 644 contrib/needrestart/hanode.conf $(DESTDIR)$(SYSCONFDIR)/needrestart/conf.d/hanode.conf
	$(NATIVE)/hanode man $(DESTDIR)$(MANDIR)
	$(NATIVE)/hanode completion bash > $(DESTDIR)$(PREFIX)/share/bash-completion/completions/hanode
	$(NATIVE)/hanode spec schema > $(DESTDIR)$(PREFIX)/share/hanode/spec.schema.json
	install -m 644 docs/monitoring/* $(DESTDIR)$(PREFIX)/share/hanode
	for f in README.md $$(find docs -name '*.md' -o -name '*.png' -o -name '*.svg'); do install -D -m 644 $$f $(DESTDIR)$(PREFIX)/share/doc/hanode/$$f || exit 1; done
	install -D -m 644 -t $(DESTDIR)$(PREFIX)/share/hanode/galera contrib/galera/*
	$(MAKE) install-libraries

# The default suits Debian. Elsewhere: PYTHONDIR=$(python3 -c 'import site; print(site.getsitepackages()[0])')
PYTHONDIR ?= $(PREFIX)/lib/python3/dist-packages
install-libraries: ## Install the C and Python libraries for replicated memory
	install -d $(DESTDIR)$(PYTHONDIR) $(DESTDIR)$(PREFIX)/share/hanode/python $(DESTDIR)$(PREFIX)/share/hanode/c
	install -m 644 contrib/c/Makefile contrib/c/hanode_memory.[ch] $(DESTDIR)$(PREFIX)/share/hanode/c/
	install -m 644 contrib/python/hanode_memory.py $(DESTDIR)$(PYTHONDIR)/
	install -m 644 contrib/python/hanode_memory.py contrib/python/pyproject.toml $(DESTDIR)$(PREFIX)/share/hanode/python/
	@if command -v $(CC) >/dev/null; then d=$$(mktemp -d) && trap 'rm -rf $$d' EXIT && cp contrib/c/Makefile contrib/c/hanode_memory.[ch] $$d && \
	  $(MAKE) -C $$d install CC='$(CC)' PREFIX=$(PREFIX) DESTDIR=$(if $(DESTDIR),$(abspath $(DESTDIR))); \
	else echo 'The C library was not installed, because the compiler $(CC) is missing.'; fi

NFPM  ?= $(GO) run github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1
DIST  ?= dist
STAGE  = $(abspath $(DIST))/stage
# All files in a package have the time of the commit.
packages: export SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || date +%s)
packages: ## Build deb and rpm packages in dist/ (ARCH=amd64 or arm64)
	@case '$(ARCH)' in amd64 | arm64) ;; *) echo 'Packages are built for ARCH=amd64 or ARCH=arm64, not for $(ARCH).' >&2; exit 1 ;; esac
	@command -v $(CC) >/dev/null || { echo 'The package contains a C library, and $(CC) is not installed. On Debian: apt install $(if $(filter $(ARCH),$(HOSTARCH)),build-essential,crossbuild-essential-$(ARCH))' >&2; exit 1; }
	rm -rf $(STAGE) && install -d $(STAGE)/witness-man $(STAGE)/witness-doc
	$(MAKE) install DESTDIR=$(STAGE)
	for f in $(STAGE)$(MANDIR)/hanode-witness*.8; do cp $$f $(STAGE)/witness-man/$$(basename $$f)w; done
	GO='$(GO)' GOARCH=$(ARCH) contrib/packages/copyright ./cmd/hanode > $(STAGE)$(PREFIX)/share/doc/hanode/copyright
	GO='$(GO)' GOARCH=$(ARCH) contrib/packages/copyright ./cmd/witness > $(STAGE)/witness-doc/copyright
	for p in hanode hanode-witness; do for s in postinstall preremove; do sed "s/^package=.*/package=$$p/" contrib/packages/$$s > $(STAGE)/$$p.$$s; done; done
	find $(STAGE) -exec touch -h -d @$$SOURCE_DATE_EPOCH {} +
	v=$$(contrib/packages/version '$(VERSION)') && cd $(STAGE) && \
	  glibc=$$(grep -ao 'GLIBC_[0-9.]*' .$(PREFIX)/lib/libhanode_memory.so | cut -d_ -f2 | sort -V | tail -n 1) && \
	  for p in hanode hanode-witness; do for f in deb rpm; do \
	  STAGE=. ARCH=$(ARCH) GLIBC=$${glibc:-2.17} VERSION=$$v GOARCH=$(HOSTARCH) $(NFPM) package -f $(CURDIR)/contrib/packages/$$p.yaml -p $$f -t .. || exit 1; done; done
	rm -rf $(STAGE)

release: ## Build a release in dist/, signed if KEY is given
	@GO='$(GO)' contrib/packages/release '$(DIST)' '$(KEY)'

man: bin/hanode ## Write the manual pages to bin/man
	install -d bin/man
	./bin/hanode man bin/man

docs: ## Regenerate the reference pages in docs/reference
	$(GO) test ./cluster/spec ./cmd/hanode ./internal/api ./internal/daemon/verify ./internal/test/rules -run 'ReferenceIsCurrent|TheManualHasEveryKey' -update

clean: ## Remove build output and reports
	$(MAKE) -C contrib/c clean
	rm -rf bin dist demo-report.json bench.json bench-resync.json volume-bench.json memory-bench.json storm.json scale.json sites.jsonl

##@ Test

.PHONY: vet lint test-short test-units test-smoke test-race test-timed test-computing

# With the same flags as the build, all steps share one set of compiled packages.
check vet lint test: export GOFLAGS += -trimpath
TEST_ENV = GOFLAGS='$(GOFLAGS) -trimpath'

check: lint ## Check formatting, vet, staticcheck, imports and links
	$(GOTEST) ./internal/test/rules

lint: vet
	$(GO) tool staticcheck ./...

vet:
	$(GO) vet ./...
	@test -z "$$(gofmt -l cmd cluster failover netid replication internal)" || { gofmt -l cmd cluster failover netid replication internal; echo 'not formatted: run gofmt -w on these'; exit 1; }

# The result cache is off, because it cannot see the programs, privileges and kernel state that tests depend on.
GOTEST = $(TEST_ENV) MAKEFLAGS= HANODE_TIER= $(GO) test -count=1 -vet=off -timeout 30m
# Most tests wait more than they compute, so more of them run than there are CPUs. The slowest packages start first.
TEST_JOBS ?= $(shell expr $$(nproc) + 4)
SLOWEST = ./replication/server ./internal/daemon/node ./internal/sandbox/sim ./replication/volume ./replication/stream ./replication/memory ./internal/test/operations
UNITS = -p $(TEST_JOBS) -parallel $(TEST_JOBS) -skip '^TestSmoke$$' \
  $(shell $(GO) list -e -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' $(SLOWEST) ./...)

test: ## Run check, all packages and one real cluster (10 min)
	$(MAKE) -j 2 lint build
	$(MAKE) -k -j 1 test-units test-smoke

# The heaps of tests are small, so the default GOGC would spend up to a third of their CPU time on collections.
test-units:
	@GOGC=400 $(GOTEST) $(UNITS)
test-smoke:
	$(GOTEST) -v -run '^TestSmoke$$' ./internal/sandbox/lab
test-short:
	@$(GOTEST) -short $(UNITS)

# The table of suites and benchmarks is internal/test/suites/table.go.
RUNNER = $(GO) run ./internal/test/suites
SUITES = $(TEST_ENV) GO='$(GO)' MAKE='$(MAKE)' AXE='$(AXE)' OIDC='$(OIDC)' $(RUNNER)

test-cluster: ## Run real daemons, simulations, race detector (25 min)
	@$(SUITES) cluster

suite: ## List the long suites, or run one: make suite NAME=timing
	@$(SUITES) suite '$(NAME)'

bench: ## List the benchmarks, or run one: make bench NAME=failover
	@$(SUITES) bench '$(NAME)'

# Other names for the same things.
test-race:
	@$(SUITES) cluster race
test-timed: test-units
	@$(SUITES) cluster daemons
test-computing:
	$(GOTEST) ./internal/test/model ./internal/sandbox/sim
	@$(SUITES) cluster simulations
test-%: FORCE
	@$(SUITES) suite $*
bench-%: FORCE
	@$(SUITES) bench $*
shots sim-sites soak-cpu soak-fsync soak-rest storm: FORCE
	@$(SUITES) suite $@
idle: FORCE
	@$(SUITES) bench $@

# What the suites shots and access need from npm.
AXE_VERSION = 4.14.2
AXE_CACHE = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/hanode/axe-$(AXE_VERSION)
AXE = $(AXE_CACHE)/node_modules/axe-core/axe.min.js
$(AXE):
	npm install --no-audit --no-fund --ignore-scripts --prefix $(AXE_CACHE) axe-core@$(AXE_VERSION)

OIDC_VERSION = 9.17.0
OIDC_CACHE = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/hanode/oidc-provider-$(OIDC_VERSION)
OIDC = $(OIDC_CACHE)/node_modules/oidc-provider/lib/index.js
$(OIDC):
	npm install --no-audit --no-fund --ignore-scripts --prefix $(OIDC_CACHE) oidc-provider@$(OIDC_VERSION)
