# make demo    two nodes, a witness and a client in network namespaces on this machine: a service survives ten faults
# make install  binaries, units, manual pages, completion and the libraries for C and Python below DESTDIR; starts nothing
# make packages deb and rpm of a node and of a witness, in dist/; ARCH=arm64 or ARCH=amd64 for the other architecture
# make test    all tests; as root everything, as an ordinary user what user namespaces allow
# make check   format, go vet, staticcheck, the rules of the house and what the documents name: a part of make test
GO      ?= go
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
LDFLAGS  = -s -w -X main.version=$(VERSION)
SRC      = $(shell find cmd cluster failover netid replication internal contrib/routes -type f -not -name '*_test.go' -not -path '*/testdata/*' 2>/dev/null) go.mod go.sum

export CGO_ENABLED = 0

# make test-crash KILLS=200    volume servers, applications with regions and their nodes are killed at random instants; every acknowledged operation and checkpoint must be there. SEED=N repeats a run
.PHONY: all build demo test-crash test-crash-memory test check vet bench-failover bench-scale bench-volume bench-resync bench-files bench-memory bench-sites idle soak-cpu soak-fsync storm clean install install-libraries man packages
all: build
build: bin/hanode bin/witness

# make shots   every page of the console as pictures in SHOTS, judged for overlap, keyboard and WCAG 2.2 AA (as root; needs Chromium, and npm once)
SHOTS ?= shots
AXE_VERSION = 4.14.1
AXE_CACHE = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/hanode/axe-$(AXE_VERSION)
AXE = $(AXE_CACHE)/node_modules/axe-core/axe.min.js
.PHONY: shots bench-console
$(AXE):
	npm install --no-audit --no-fund --ignore-scripts --prefix $(AXE_CACHE) axe-core@$(AXE_VERSION)
shots: $(AXE)
	mkdir -p $(SHOTS)
	HANODE_SHOTS=$(abspath $(SHOTS)) HANODE_AXE=$(AXE) $(GO) test -p 1 -parallel 1 ./internal/test/browser ./internal/admin/web ./internal/sandbox/lab -run '^Test(Shots|EachScreenOfTheManual|Console)' -count=1 -timeout 1h -v

# the console's first screen, its load and the daemon's, and how soon a page turns grey, with the targets (as root; needs Chromium)
bench-console:
	HANODE_CONSOLE=$(or $(DURATION),60s) $(GO) test ./internal/sandbox/lab -run '^TestMeasureConsole$$' -count=1 -timeout 1h -v

# The version is part of the programs: another one is another build.
bin/.version: FORCE
	@mkdir -p bin; echo '$(VERSION)' | cmp -s - $@ || echo '$(VERSION)' > $@
FORCE:

bin/hanode: $(SRC) bin/.version
	$(GO) build -trimpath -ldflags '$(LDFLAGS)' -o $@ ./cmd/hanode
bin/witness: $(SRC) bin/.version
	$(GO) build -trimpath -ldflags '$(LDFLAGS)' -o $@ ./cmd/witness

# The programs of the last release, to compare with and to upgrade from.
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

# Nothing is started, stopped or enabled: on a node that would be an outage. DESTDIR is where a package is put together.
PREFIX   ?= /usr
UNITDIR  ?= $(PREFIX)/lib/systemd/system
SYSCONFDIR ?= /etc
MANDIR   ?= $(PREFIX)/share/man/man8
install: $(BUILT)/hanode $(BUILT)/witness $(NATIVE)/hanode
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
	$(MAKE) install-libraries

# What applications with replicated memory are built with (docs/guides/replicated-memory.md). PYTHONDIR is where Debian's python3 looks; others: make install-libraries PYTHONDIR=$$(python3 -c 'import site; print(site.getsitepackages()[0])')
PYTHONDIR ?= $(PREFIX)/lib/python3/dist-packages
install-libraries:
	install -d $(DESTDIR)$(PYTHONDIR) $(DESTDIR)$(PREFIX)/share/hanode/python $(DESTDIR)$(PREFIX)/share/hanode/c
	install -m 644 contrib/c/Makefile contrib/c/hanode_memory.[ch] $(DESTDIR)$(PREFIX)/share/hanode/c/
	install -m 644 contrib/python/hanode_memory.py $(DESTDIR)$(PYTHONDIR)/
	install -m 644 contrib/python/hanode_memory.py contrib/python/pyproject.toml $(DESTDIR)$(PREFIX)/share/hanode/python/
	@if command -v $(CC) >/dev/null; then d=$$(mktemp -d) && trap 'rm -rf $$d' EXIT && cp contrib/c/Makefile contrib/c/hanode_memory.[ch] $$d && \
	  $(MAKE) -C $$d install CC='$(CC)' PREFIX=$(PREFIX) DESTDIR=$(if $(DESTDIR),$(abspath $(DESTDIR))); \
	else echo 'There is no C compiler ($(CC)): the library for C was left out, all else is installed'; fi

man: bin/hanode
	install -d bin/man
	./bin/hanode man bin/man

NFPM  ?= $(GO) run github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.44.2
DIST  ?= dist
STAGE  = $(abspath $(DIST))/stage
packages:
	@case '$(ARCH)' in amd64 | arm64) ;; *) echo 'Packages are built for ARCH=amd64 or ARCH=arm64, not for $(ARCH).' >&2; exit 1 ;; esac
	@command -v $(CC) >/dev/null || { echo 'The package contains a C library, and $(CC) is not installed. On Debian: apt install $(if $(filter $(ARCH),$(HOSTARCH)),build-essential,crossbuild-essential-$(ARCH))' >&2; exit 1; }
	rm -rf $(STAGE) && install -d $(STAGE)/witness-man $(STAGE)/witness-doc
	$(MAKE) install DESTDIR=$(STAGE)
	for f in $(STAGE)$(MANDIR)/hanode-witness*.8; do cp $$f $(STAGE)/witness-man/$$(basename $$f)w; done
	GO='$(GO)' GOARCH=$(ARCH) contrib/packages/copyright ./cmd/hanode > $(STAGE)$(PREFIX)/share/doc/hanode/copyright
	GO='$(GO)' GOARCH=$(ARCH) contrib/packages/copyright ./cmd/witness > $(STAGE)/witness-doc/copyright
	for p in hanode hanode-witness; do for s in postinstall preremove; do sed "s/^package=.*/package=$$p/" contrib/packages/$$s > $(STAGE)/$$p.$$s; done; done
	v=$$(contrib/packages/version '$(VERSION)') && cd $(STAGE) && \
	  glibc=$$(grep -ao 'GLIBC_[0-9.]*' .$(PREFIX)/lib/libhanode_memory.so | cut -d_ -f2 | sort -V | tail -n 1) && \
	  for p in hanode hanode-witness; do for f in deb rpm; do \
	  STAGE=. ARCH=$(ARCH) GLIBC=$${glibc:-2.17} VERSION=$$v GOARCH=$(HOSTARCH) $(NFPM) package -f $(CURDIR)/contrib/packages/$$p.yaml -p $$f -t .. || exit 1; done; done
	rm -rf $(STAGE)

# Builds the packages of both architectures and inspects them (needs crossbuild-essential for the other one, qemu-user and rpm)
.PHONY: test-packages
test-packages:
	HANODE_PACKAGES=1 $(GO) test ./internal/admin/cli -run TestPackagesOfBothArchitectures -count=1 -timeout 1h -v

demo: build
	./bin/hanode demo --report demo-report.json

# What reads the code and the documents and runs none of it, but for the rules of the house.
check: vet
	$(GO) tool staticcheck ./...
	$(GO) test ./internal/test/rules

vet:
	$(GO) vet ./...
	@test -z "$$(gofmt -l cmd cluster failover netid replication internal)" || { gofmt -l cmd cluster failover netid replication internal; echo 'not formatted: run gofmt -w on these'; exit 1; }

# One package at a time: many measure time. What go test would vet again is vetted by make check.
# The result cache is off: tests depend on programs and kernel state that it cannot see, and it would examine each file that a daemon has opened.
test:
	$(MAKE) -j 2 check build
	$(GO) test -p 1 -count=1 -vet=off -timeout 45m ./...

# random kills of applications, servers of regions and nodes; KILLS=10000 SEED=1
test-crash-memory:
	$(GO) test ./replication/memory -run RandomKills -count=1 -v -timeout 0 -crash.kills $(or $(KILLS),200) -crash.time 0 $(if $(SEED),-crash.seed $(SEED))

test-crash:
	$(GO) test ./replication/server -run CrashThroughTheMount -count=1 -v -timeout 0 -crash-time 0 -kills=$(or $(KILLS),200) $(if $(SEED),-crash-seed=$(SEED))
	$(GO) test ./replication/stream -run Crash -count=1 -v -timeout 0 -kills=$(or $(KILLS),200) $(if $(SEED),-crash-seed=$(SEED))
	$(MAKE) test-crash-memory

# The source is lost at LOSSES random moments of a resync, and of an undo, amid kills and power cuts of the replica (as root); SEED=N is the first seed
.PHONY: test-repair
test-repair:
	$(GO) test ./replication/server -run LostDuringARepair -count=1 -v -timeout 0 -repair-losses=$(or $(LOSSES),50) $(if $(SEED),-crash-seed=$(SEED))
	$(GO) test ./replication/resync -run Rollback -count=1 -timeout 0 -seeds 400

# Plants each known bug, or those in MUTATIONS (with commas), and expects a test to fail (as root)
.PHONY: test-mutations
test-mutations:
	HANODE_MUTATIONS=$(or $(MUTATIONS),all) $(GO) test ./internal/test/mutation -count=1 -timeout 3h -v

# On Debian machines with a real systemd: units (on systemd 252 and 257), the first hour, an upgrade from RELEASE, keepalived's set-ups (as root; needs systemd-container and mmdebstrap)
.PHONY: test-machines test-examples bench-units
test-machines: bin/$(RELEASE)/hanode
	HANODE_MACHINES=1 $(GO) test ./internal/test/machine -count=1 -timeout 1h -v
	HANODE_MACHINES=1 HANODE_SUITE=trixie $(GO) test ./internal/test/machine -run 'Systemd' -count=1 -timeout 1h -v
	HANODE_MACHINES=1 HANODE_RELEASED=$(abspath bin/$(RELEASE)) $(GO) test ./internal/sandbox/lab -run 'TestTheFirstHour|TestAReleasedCluster' -count=1 -timeout 1h -v

# Power cuts, reboots and failing disks on three qemu machines with Debian 12's kernel (as root; see docs/internals/testing.md). SCENARIOS=pause,disk CUTS=20
UPGRADE_FROM ?= 34251dde
.PHONY: test-vms
test-vms: packages
	$(MAKE) RELEASE=$(UPGRADE_FROM) bin/$(UPGRADE_FROM)/hanode
	HANODE_VMS=$(or $(ACCEL),1) HANODE_VMS_SCENARIOS=$(SCENARIOS) HANODE_VMS_CUTS=$(CUTS) HANODE_VMS_LEASE=$(LEASE) HANODE_VMS_OUT=$(abspath $(or $(OUT),bin/vms)) \
	  HANODE_RELEASED=$(abspath bin/$(UPGRADE_FROM)) $(GO) test ./internal/test/vm -count=1 -timeout 0 -v

# The kernel-dependent tests and one node on Debian's stock kernels, in one qemu machine at a time (needs what test-vms needs, lmdb-utils and tdb-tools)
KERNELS ?= 5.10,6.1,6.12
.PHONY: test-kernels
test-kernels:
	CGO_ENABLED=0 HANODE_VMS=$(or $(ACCEL),1) HANODE_KERNELS=$(KERNELS) $(GO) test ./internal/test/vm -run TestKernels -count=1 -timeout 0 -v

# Each of hanode spec example, or those in EXAMPLES, with Debian's packages of its program (as root); HANODE_DEBS=DIR keeps them
test-examples:
	d=$$(mktemp -d) && trap 'rm -rf $$d' EXIT && \
	  HANODE_DEBS=$${HANODE_DEBS:-$$d} HANODE_EXAMPLES=$(or $(EXAMPLES),all) $(GO) test ./internal/sandbox/lab -run TestEveryExampleServes -count=1 -timeout 1h -v

# The converters on other people's files: Debian's units are judged by systemd-analyze, and three of them are run (as root); HANODE_DEBS=DIR keeps the packages
.PHONY: test-converters
test-converters:
	d=$$(mktemp -d) && trap 'rm -rf $$d' EXIT && \
	  HANODE_DEBS=$${HANODE_DEBS:-$$d} HANODE_CONVERTERS=1 $(GO) test -p 1 ./internal/daemon/operate/specs ./cmd/hanode ./internal/sandbox/lab -run '^TestCorpus' -count=1 -timeout 1h -v

# Two sites in rare troubles, with the real programs (as root); and DAYS of them in the simulator
.PHONY: test-sites sim-sites
test-sites:
	HANODE_SITES=1 HANODE_SITE_TROUBLES=1 $(GO) test ./internal/sandbox/lab -run 'Site|AsyncReplica|IsGivenUpOnly' -count=1 -timeout 1h -v
sim-sites:
	HANODE_SIM_DAYS=$(or $(DAYS),100) $(GO) test ./internal/test/sim -run 'TwoSitesNever|OfTheTicket' -count=1 -timeout 0 -v

# Random faults and commands at two sites, judged by what the product claims (as root). SEED=7 alone replays one scenario.
# PROGRAMS=DIR tests the hanode and witness in DIR. Transcripts, and the logs of failed scenarios, are kept in OUT.
.PHONY: test-operator
test-operator:
	HANODE_OPERATOR_SEED=$(or $(SEED),1) HANODE_OPERATOR_DURATION=$(DURATION) HANODE_OPERATOR_EPISODES=$(EPISODES) HANODE_OPERATOR_PARALLEL=$(PARALLEL) \
	  HANODE_OPERATOR_PROGRAMS=$(abspath $(PROGRAMS)) HANODE_OPERATOR_OUT=$(abspath $(or $(OUT),bin/operator)) \
	  $(GO) test ./internal/test/operator -run '^TestRandomOperator$$' -count=1 -timeout 0 -v

# Six programs through their units under four faults, beside Pacemaker (needs what test-machines needs)
CLUSTERS ?= hanode,pacemaker
bench-units:
	HANODE_MACHINES=1 HANODE_SIX=$(CLUSTERS) $(GO) test ./internal/test/machine -run TestSixPrograms -count=1 -timeout 1h -v

bench-failover: build
	./bin/hanode demo bench --runs $(or $(RUNS),20) --out $(or $(OUT),bench.json) --faults "$(FAULTS)" --profile "$(PROFILE)" $(if $(VOLUME),--volume) \
	  --peer "$(PEER)" --peers-dir "$(PEERS_DIR)"

# SERVICES clusters of so many services each, with HOT=1 hot ones: until all are active, takeover, what they take at rest, exec checks, status (as root)
bench-scale: build
	./bin/hanode demo scale --services "$(or $(SERVICES),10 500)" --for $(or $(DURATION),10s) --profile "$(PROFILE)" $(if $(HOT),--hot) --out $(or $(OUT),scale.json)

soak-cpu soak-fsync: build
	./bin/hanode demo soak $(@:soak-%=%) --for $(or $(DURATION),10m) --profile "$(or $(PROFILE),normal)"

# faults at random for DURATION, from one SEED, while programs write (as root)
storm: build
	./bin/hanode demo storm --for $(or $(DURATION),2h) --seed $(or $(SEED),0) --profile "$(or $(PROFILE),normal)" --out $(or $(OUT),storm.json) $(if $(GO_ON),--go-on)

idle: build
	./bin/hanode demo idle --for $(or $(DURATION),20s) --profile "$(PROFILE)"

# What a replicated volume costs beside ext4, a loopback, GlusterFS and PostgreSQL's own replication; QUICK=1 in under ten minutes. SYSTEMS and WORKLOADS choose some, with commas.
bench-volume:
	$(GO) build -trimpath -o bin/volbench ./internal/test/volbench
	./bin/volbench run $(if $(QUICK),--quick) --out $(or $(OUT),volume-bench.json) --systems "$(SYSTEMS)" --workloads "$(WORKLOADS)" $(if $(ROUNDS),--rounds $(ROUNDS))

# resync of 1 GiB against rsync on the same tree (as root; rsync is left out where it is not installed), and of MANY small files
bench-resync:
	$(GO) test ./replication/resync -run '^TestMeasure$$' -timeout 60m -v -measure $(abspath $(or $(OUT),bench-resync.json)) -rounds $(or $(RUNS),5) -mib $(or $(MIB),1024) -many $(or $(MANY),1000000)

# Failover, volumes, memory and resync of this tree and of RELEASE in turn, as ratios (as root); PAIRS=5 AREAS=a,b
.PHONY: bench-release
bench-release:
	d=$$(mktemp -d) && trap 'rm -rf $$d' EXIT && git archive $(RELEASE) | tar -x -C $$d && \
	  $(GO) run ./internal/test/beside -earlier $$d -pairs $(or $(PAIRS),5) -areas "$(AREAS)"

# Two sites and an arbiter (as root); `bin/hanode demo sites --help` lists ROWS and FLAGS.
bench-sites: build bin/$(RELEASE)/hanode
	./bin/hanode demo sites --runs $(or $(RUNS),20) --rows "$(ROWS)" --released bin/$(RELEASE) --out $(or $(OUT),sites.jsonl) $(FLAGS)

# FILES files through the mount of a service: what creation, resync, verify, promotion, switchover and a restart take, and the memory of both servers (as root)
bench-files:
	HANODE_FILES=$(or $(FILES),1000000) $(GO) test ./replication/server -run '^TestManyFiles$$' -count=1 -timeout 3h -v

# Checkpoints of replicated memory beside bare TCP between the same two namespaces, with the targets (as root); TIME=6s for each
bench-memory:
	$(GO) test ./replication/memory -run '^TestMeasure$$' -count=1 -v -measure $(abspath $(or $(OUT),memory-bench.json)) $(if $(TIME),-measure.time $(TIME))

clean:
	$(MAKE) -C contrib/c clean
	rm -rf bin dist demo-report.json bench.json bench-resync.json volume-bench.json memory-bench.json storm.json scale.json sites.jsonl
