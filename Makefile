# "make help" lists the targets. Most tests and all benchmarks need root; see docs/internals/testing.md.
GO      ?= go
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
LDFLAGS  = -s -w -X main.version=$(VERSION)
SRC      = $(shell find cmd cluster failover netid replication internal contrib/routes -type f -not -name '*_test.go' -not -path '*/testdata/*' 2>/dev/null) go.mod go.sum

export CGO_ENABLED = 0

# Every target with a description is phony.
.PHONY: all FORCE $(shell sed -n 's/^\([a-z][a-z -]*\):.* \#\# .*/\1/p' $(firstword $(MAKEFILE_LIST)))
all: build

##@ Build and install

help: ## List the targets
	@awk -F ':.* ## ' '/^##@/ {printf "\n%s\n", substr($$0, 5)} /^[a-z][a-z -]*:.* ## / {printf "  %-20s %s\n", $$1, $$2}' $(firstword $(MAKEFILE_LIST))

build: bin/hanode bin/witness ## Build bin/hanode and bin/witness

demo: build ## Run a cluster in network namespaces and show how it survives ten faults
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
install: $(BUILT)/hanode $(BUILT)/witness $(NATIVE)/hanode ## Install below DESTDIR, without starting or enabling anything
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

NFPM  ?= $(GO) run github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.44.2
DIST  ?= dist
STAGE  = $(abspath $(DIST))/stage
packages: ## Build deb and rpm packages in dist/ (ARCH=amd64 or arm64)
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

man: bin/hanode ## Write the manual pages to bin/man
	install -d bin/man
	./bin/hanode man bin/man

docs: ## Regenerate the reference pages in docs/reference
	$(GO) test ./cluster/spec ./cmd/hanode ./internal/api ./internal/daemon/verify ./internal/test/rules -run 'ReferenceIsCurrent|TheManualHasEveryKey' -update

clean: ## Remove build output and reports
	$(MAKE) -C contrib/c clean
	rm -rf bin dist demo-report.json bench.json bench-resync.json volume-bench.json memory-bench.json storm.json scale.json sites.jsonl

##@ Test

# With the same flags as the build, all steps share one set of compiled packages.
check vet test test-short test-race: export GOFLAGS += -trimpath

check: vet ## Check formatting, vet, staticcheck, imports, wording and links
	$(GO) tool staticcheck ./...
	$(GO) test ./internal/test/rules

vet: ## Check formatting and run go vet
	$(GO) vet ./...
	@test -z "$$(gofmt -l cmd cluster failover netid replication internal)" || { gofmt -l cmd cluster failover netid replication internal; echo 'not formatted: run gofmt -w on these'; exit 1; }

PACKAGES = $(patsubst $(CURDIR)/%,./%,$(shell $(GO) list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.Dir}}{{end}}' ./...))
# These only compute. They do not measure time, so they can use the CPU that other tests leave idle.
COMPUTING = ./internal/test/model ./internal/sandbox/sim
# These run under the race detector.
CONCURRENT = ./cluster/gossip ./cluster/link ./cluster/link/linktest ./cluster/raft ./failover/agent ./failover/notify ./failover/service ./internal/admin/web ./internal/api \
  ./internal/daemon/arbiter ./internal/daemon/data ./internal/daemon/member ./internal/daemon/site ./netid/client ./replication/stream
# These are left out of test-short.
SLOW = $(COMPUTING) ./cluster/raft ./failover/supervise ./internal/daemon/guard ./internal/daemon/node ./internal/sandbox/% ./internal/test/% ./netid/conns ./netid/gate \
  ./replication/memory ./replication/server ./replication/stream ./replication/volume
# These lab tests are slow or need an idle machine, and run in test-long instead of test.
LONG = TestCopiesAreVerifiedMendedAndGivenBack TestTenThousandCallsAreKeptWhateverDies TestAForecastComesFromTheMeasuredStopsAndStarts \
  TestAClusterWithASecondSiteMovesToNewAddresses TestNodesWitnessAndSitesBehindNAT TestADivergentSetOfAnySizeCanBeHandledFromEveryNode \
  TestASiteWithoutQuorumIsNotSaidToHaveEndedTheLink TestTheScreensOfTheDocumentAreThosePrinted TestAHungNginxFailsOverWithoutItsStopTimeout
LONG_PATTERN = '^($(shell echo $(LONG) | tr ' ' '|'))$$'
# One package at a time, because many tests measure time. The result cache is off: it cannot see the programs and kernel state that tests depend on.
GOTEST = env MAKEFLAGS= $(GO) test -p 1 -count=1 -vet=off -timeout 45m

test: ## Run everything that a change must pass (30 to 40 minutes)
	$(MAKE) -j 2 check build
	$(MAKE) -k test-race
	$(MAKE) -k -j 2 test-timed test-computing

.PHONY: test-timed test-computing
test-timed:
	$(GOTEST) -skip $(LONG_PATTERN) $(filter-out $(COMPUTING) $(CONCURRENT) ./internal/test/rules,$(PACKAGES))
test-computing:
	nice -n 19 $(GOTEST) $(COMPUTING)

test-short: ## Run the fast tests (under five minutes; does not need root)
	$(GO) test -short -vet=off $(filter-out $(SLOW),$(PACKAGES))

test-race: ## Run the concurrent packages under the race detector (needs a C compiler)
	@if command -v "$$($(GO) env CC)" >/dev/null; then set -x; export CGO_ENABLED=1; $(GO) build -race $(CONCURRENT) && $(GOTEST) -race -skip Alloc $(CONCURRENT); \
	else echo 'The race detector needs a C compiler. Running the tests without it.'; $(GOTEST) $(CONCURRENT); fi
	$(GOTEST) -run Alloc ./cluster/link ./replication/stream # the race detector adds allocations

##@ Long tests

test-long: ## Run the slowest tests of real daemons, which make test leaves out
	$(GOTEST) -run $(LONG_PATTERN) ./internal/sandbox/lab

test-terminal: ## Drive the terminal console through tmux against real daemons (needs tmux)
	HANODE_TERMINAL=1 $(GO) test ./internal/sandbox/lab -run '^TestTerminalConsole' -parallel 1 -count=1 -timeout 30m -v

test-crash: ## Kill volume servers and applications at random (KILLS=200, SEED)
	$(GO) test ./replication/server -run CrashThroughTheMount -count=1 -v -timeout 0 -crash-time 0 -kills=$(or $(KILLS),200) $(if $(SEED),-crash-seed=$(SEED))
	$(GO) test ./replication/server -run '^TestCrashThroughTheMount$$' -count=1 -v -timeout 0 -bulk-scale 4096 -crash-time 0 -kills=$(or $(KILLS),200) $(if $(SEED),-crash-seed=$(SEED))
	$(GO) test ./replication/stream -run Crash -count=1 -v -timeout 0 -kills=$(or $(KILLS),200) $(if $(SEED),-crash-seed=$(SEED))
	$(MAKE) test-crash-memory test-crash-rewind test-crash-power

test-image: ## Volumes with the image layout: random kills with e2fsck, real daemons, and two sites (KILLS=200, SEED)
	$(GO) test ./replication/server ./replication/volume -run AnImage -count=1 -v -timeout 0 -skip CrashThroughTheMount
	$(GO) test ./replication/server -run CrashThroughTheMountWithAnImage -count=1 -v -timeout 0 -kills=$(or $(KILLS),200) $(if $(SEED),-crash-seed=$(SEED))
	HANODE_IMAGE=1 $(GO) test ./internal/sandbox/lab -run 'AnImage' -count=1 -v -timeout 0

test-crash-power: ## Cut the power of replicas, and compare them after their resync (KILLS=200, SEED)
	$(GO) test ./replication/server -run 'RandomPowerCuts|APowerFailure|StreamsSurvive' -count=1 -v -timeout 0 -power-cuts=$(or $(KILLS),200) $(if $(SEED),-crash-seed=$(SEED))
	$(GO) test ./replication/tree -run LostItsEnd -count=1 -v -timeout 0 -lost-tails=$(or $(KILLS),200)00 $(if $(SEED),-seed=$(SEED))

test-crash-rewind: ## Interrupt rewinds with kills, power cuts and site failovers (KILLS=200, SEED)
	$(GO) test ./replication/server -run InterruptedRewinds -parallel 6 -count=1 -v -timeout 0 -rewind-kills=$(or $(KILLS),200) $(if $(SEED),-crash-seed=$(SEED))
	$(GO) test ./replication/patch -count=1 -timeout 0 -seeds $(or $(KILLS),200)

test-rewind-databases: ## Rewind PostgreSQL, MariaDB and SQLite to random seconds under load (POINTS=20)
	HANODE_REWIND_POINTS=$(or $(POINTS),20) $(GO) test ./internal/sandbox/lab -run 'DatabasesOpenEveryRestorePoint|ARewindThatFails' -count=1 -v -timeout 0

test-crash-memory: ## The same for replicated memory only
	$(GO) test ./replication/memory -run RandomKills -count=1 -v -timeout 0 -crash.kills $(or $(KILLS),200) -crash.time 0 $(if $(SEED),-crash.seed $(SEED))

test-memory-upgrade: ## The same with the Go library or the server of release 34251dde
	d=$$(mktemp -d) && trap 'rm -rf $$d' EXIT && git archive 34251dde | tar -x -C $$d && $(GO) test -C $$d -c -o $$d/memory.test ./replication/memory && \
	  HANODE_OTHER_APP=$$d/memory.test $(MAKE) test-crash-memory && HANODE_OTHER_SERVER=$$d/memory.test $(MAKE) test-crash-memory

test-rewind: ## Check every restore point of random histories and of a counter (DURATION=1h, SEEDS=50)
	$(GO) test ./replication/archive -run EverySnapshot -count=1 -v -timeout 0 -rounds 80 -seeds $(or $(SEEDS),50)
	HANODE_REWIND=$(or $(DURATION),1h) $(GO) test ./internal/sandbox/lab -run '^TestTheCounterIsRightAtEverySecond$$' -count=1 -v -timeout 0

test-repair: ## Lose the source during a resync and a rollback (LOSSES=50, SEED)
	$(GO) test ./replication/server -run LostDuringARepair -count=1 -v -timeout 0 -repair-losses=$(or $(LOSSES),50) $(if $(SEED),-crash-seed=$(SEED))
	$(GO) test ./replication/resync -run Rollback -count=1 -timeout 0 -seeds 400

test-mutations: ## Plant known bugs and expect a test to fail (MUTATIONS=a,b)
	HANODE_MUTATIONS=$(or $(MUTATIONS),all) $(GO) test ./internal/test/mutation -count=1 -timeout 3h -v

test-resync-upgrade: ## Resync and verify between this tree and each release, in both directions
	$(MAKE) RELEASE=5eec390 bin/5eec390/hanode && $(MAKE) RELEASE=34251dde bin/34251dde/hanode
	HANODE_RELEASED=$(abspath bin/5eec390) $(GO) test ./internal/sandbox/lab -run WorksWithAReleasedNode -count=1 -timeout 1h -v
	HANODE_RELEASED=$(abspath bin/34251dde) $(GO) test ./internal/sandbox/lab -run WorksWithAReleased -count=1 -timeout 1h -v

test-machines: bin/$(RELEASE)/hanode ## Test units, installation and upgrades in containers with systemd
	HANODE_MACHINES=1 $(GO) test ./internal/test/machine -count=1 -timeout 1h -v
	HANODE_MACHINES=1 HANODE_SUITE=trixie $(GO) test ./internal/test/machine -run 'Systemd' -count=1 -timeout 1h -v
	HANODE_MACHINES=1 HANODE_RELEASED=$(abspath bin/$(RELEASE)) $(GO) test ./internal/sandbox/lab -run 'TestTheFirstHour|TestAReleasedCluster' -count=1 -timeout 1h -v

.PHONY: test-topologies
test-topologies: ## Compare the status with node failures in larger clusters, and change volumes and nodes
	HANODE_TOPOLOGIES=1 $(GO) test ./internal/sandbox/sim -count=1 -v -run TestStatusPredicts
	HANODE_TOPOLOGIES=1 $(GO) test ./internal/sandbox/lab -count=1 -timeout 1h -parallel 2 -v -run TestTopologies

.PHONY: test-incidents
test-incidents: ## Check the headline, incident and notification of each fault (SERVICES=1,500)
	HANODE_TERMINAL=1 HANODE_INCIDENTS=$(or $(SERVICES),1,500) $(GO) test ./internal/sandbox/lab -count=1 -timeout 1h -parallel 1 -v -run '^TestIncident'

test-detection: ## Time the fast preset with hung nginx and PostgreSQL, a hung disk and a lost link (RUNS=3)
	HANODE_DETECTION=$(or $(RUNS),3) $(GO) test ./internal/sandbox/lab -count=1 -timeout 30m -parallel 1 -v -run '^Test(DetectionOf|LeavingUltrafast)'

.PHONY: test-fence
test-fence: ## Test fence agents that fail, hang or lie against the real programs
	HANODE_FENCE=1 $(GO) test ./internal/sandbox/lab -count=1 -timeout 30m -v -run 'TestASharedDisk|TestFencing'

.PHONY: test-galera test-long-guides
test-galera: ## Run MariaDB with Galera on both nodes under writes and faults (PROFILE=wan)
	HANODE_GALERA=$(or $(PROFILE),wan) $(GO) test ./internal/sandbox/lab -count=1 -timeout 40m -v -run TestGalera

test-long-guides: ## Follow the guides for a stretched pair, for running both sites, and for five-minute timeouts
	HANODE_LONG_GUIDES=1 $(GO) test ./internal/sandbox/lab -count=1 -timeout 30m -parallel 4 -v -run '^TestGuide'

test-ansible: ## Run the Ansible role against containers with systemd
	HANODE_MACHINES=1 HANODE_ANSIBLE=1 $(GO) test ./internal/test/machine -run Ansible -count=1 -timeout 1h -v

UPGRADE_FROM ?= 34251dde
test-vms: packages ## Test power cuts, reboots and disks on qemu machines (SCENARIOS=a,b, CUTS=20)
	$(MAKE) RELEASE=$(UPGRADE_FROM) bin/$(UPGRADE_FROM)/hanode
	HANODE_VMS=$(or $(ACCEL),1) HANODE_VMS_SCENARIOS=$(SCENARIOS) HANODE_VMS_CUTS=$(CUTS) HANODE_VMS_FAULTS=$(FAULTS) HANODE_VMS_LEASE=$(LEASE) HANODE_VMS_OUT=$(abspath $(or $(OUT),bin/vms)) \
	  HANODE_RELEASED=$(abspath bin/$(UPGRADE_FROM)) $(GO) test ./internal/test/vm -count=1 -timeout 0 -v

test-vms-volumes: build ## Test each volume setting under power cuts on qemu machines (CUTS=4, SYSTEMS=a,b)
	HANODE_VMS=$(or $(ACCEL),1) HANODE_VMS_PROGRAMS=$(abspath bin) HANODE_VMS_SLOWDOWN=$(SLOWDOWN) HANODE_VMS_CUTS=$(CUTS) HANODE_VMS_SYSTEMS=$(SYSTEMS) HANODE_VMS_LEASE=$(LEASE) \
	  HANODE_VMS_OUT=$(abspath $(or $(OUT),bin/vms)) $(GO) test ./internal/test/vm -run TestVolumePowerCuts -count=1 -timeout 0 -v

KERNELS ?= 5.10,6.1,6.12
test-kernels: ## Run the kernel-dependent tests on Debian's kernels (KERNELS)
	CGO_ENABLED=0 HANODE_VMS=$(or $(ACCEL),1) HANODE_KERNELS=$(KERNELS) $(GO) test ./internal/test/vm -run TestKernels -count=1 -timeout 0 -v

test-packages: ## Build and inspect the packages of both architectures
	HANODE_PACKAGES=1 $(GO) test ./internal/admin/cli -run TestPackagesOfBothArchitectures -count=1 -timeout 1h -v

# HANODE_DEBS=DIR keeps the downloaded packages.
test-examples: ## Run each example spec with Debian's packages (EXAMPLES=a,b)
	d=$$(mktemp -d) && trap 'rm -rf $$d' EXIT && \
	  HANODE_DEBS=$${HANODE_DEBS:-$$d} HANODE_EXAMPLES=$(or $(EXAMPLES),all) $(GO) test ./internal/sandbox/lab -run TestEveryExampleServes -count=1 -timeout 1h -v

test-identity: ## Move routes, host names, file servers and cloud addresses (SCENARIOS=gateway,mounts,cloud)
	d=$$(mktemp -d) && trap 'rm -rf $$d' EXIT && \
	  HANODE_DEBS=$${HANODE_DEBS:-$$d} HANODE_IDENTITY=$(or $(SCENARIOS),all) $(GO) test ./internal/sandbox/lab -run '^TestIdentity' -parallel 1 -count=1 -timeout 1h -v

test-verify: ## Test hanode verify with real faults and programs, and measure it (SERVICES=20, HANODE_RELEASED=path)
	d=$$(mktemp -d) && trap 'rm -rf $$d' EXIT && \
	  HANODE_DEBS=$${HANODE_DEBS:-$$d} HANODE_VERIFY=$(or $(SERVICES),20) $(GO) test ./internal/sandbox/lab -run '^TestVerify' -parallel 1 -count=1 -timeout 1h -v

# AGENTS also takes metadata, checks and faulty.
test-agents: ## Run Debian's OCF agents and the checks against real programs (AGENTS=apache,mysql)
	HANODE_AGENTS=all $(GO) test ./failover/agent -run AgainstMariaDB -count=1
	d=$$(mktemp -d) && trap 'rm -rf $$d' EXIT && \
	  HANODE_DEBS=$${HANODE_DEBS:-$$d} HANODE_AGENTS=$(or $(AGENTS),all) $(GO) test ./internal/sandbox/lab -run 'DebianAgent|FaultyAgent|ChecksAgainstRealServers' -count=1 -timeout 1h -v

test-forecast: ## Compare switchover forecasts with the outages of real programs (PROGRAMS=a,b)
	d=$$(mktemp -d) && trap 'rm -rf $$d' EXIT && \
	  HANODE_DEBS=$${HANODE_DEBS:-$$d} HANODE_FORECAST=$(or $(PROGRAMS),all) $(GO) test ./internal/sandbox/lab -run TestForecastsOfRealPrograms -count=1 -timeout 1h -v

test-simulate: ## Compare hanode simulate with real faults (RUNS=21, PROFILE=fast, SITUATIONS=regexp)
	HANODE_SIMULATE=$(or $(RUNS),21) HANODE_SIMULATE_PROFILE=$(PROFILE) $(GO) test ./internal/sandbox/lab -run '^TestSimulatePredicts/$(SITUATIONS)' -parallel 1 -count=1 -timeout 1h -v

test-converters: ## Run the converters on Debian's unit and keepalived files
	d=$$(mktemp -d) && trap 'rm -rf $$d' EXIT && \
	  HANODE_DEBS=$${HANODE_DEBS:-$$d} HANODE_CONVERTERS=1 $(GO) test -p 1 ./internal/daemon/preflight ./cmd/hanode ./internal/sandbox/lab -run '^TestCorpus' -count=1 -timeout 1h -v

test-cibs: ## Import every *.xml and *.res file in the directory CIBS
	HANODE_CIBS=$(abspath $(or $(CIBS),$(error set CIBS to a directory))) $(GO) test ./internal/admin/import/pacemaker -run TestCorpus -count=1 -timeout 1h -v

test-sites: ## Test two sites under rare faults
	HANODE_SITES=1 HANODE_SITE_TROUBLES=1 $(GO) test ./internal/sandbox/lab -run 'Site|AsyncReplica|IsGivenUpOnly' -count=1 -timeout 1h -v

test-jobs: ## Test backups and drills with PostgreSQL, tar and restic (SCALE=1 of pgbench)
	HANODE_JOBS=1 HANODE_JOBS_SCALE=$(SCALE) $(GO) test ./internal/sandbox/lab -run '^TestJobs' -count=1 -timeout 1h -v

sim-sites: ## Simulate two sites (DAYS=100)
	HANODE_SIM_DAYS=$(or $(DAYS),100) $(GO) test ./internal/sandbox/sim -run 'TwoSitesNever|OfTheTicket' -count=1 -timeout 0 -v

# ARCHIVE=always or never says whether scenarios use rewind, drill, backup and simulate. By default, a quarter of the seeds do.
# SEED alone replays one scenario. PROGRAMS=DIR tests the hanode and witness in DIR. OUT receives transcripts and the logs of failed scenarios.
test-groups: ## Commands on groups and on services without volumes, at two sites
	HANODE_GROUPS=1 $(GO) test ./internal/sandbox/lab -run '^Test(CommandsApplyToAWholeGroup|ServicesWithoutVolumesHaveASecondSite)$$' -count=1 -timeout 20m -v

test-operator: ## Run random faults and commands at two sites (DURATION, SEED)
	HANODE_OPERATOR_SEED=$(or $(SEED),1) HANODE_OPERATOR_DURATION=$(DURATION) HANODE_OPERATOR_EPISODES=$(EPISODES) HANODE_OPERATOR_PARALLEL=$(PARALLEL) HANODE_OPERATOR_ARCHIVE=$(ARCHIVE) \
	  HANODE_OPERATOR_PROGRAMS=$(abspath $(PROGRAMS)) HANODE_OPERATOR_OUT=$(abspath $(or $(OUT),bin/operator)) \
	  $(GO) test ./internal/test/operator -run '^TestRandomOperator$$' -count=1 -timeout 0 -v

soak-cpu soak-fsync: build ## Run a cluster under CPU or disk load (DURATION=10m)
	./bin/hanode demo soak $(@:soak-%=%) --for $(or $(DURATION),10m) --profile "$(or $(PROFILE),normal)"

soak-rest: build ## Count failovers, gaps and the machine's own stalls without load (DURATION=1h, PROFILE=ultrafast)
	./bin/hanode demo soak rest --for $(or $(DURATION),1h) --profile "$(or $(PROFILE),ultrafast)" $(if $(OUT),--out $(OUT))

storm: build ## Inject random faults while programs write (DURATION=2h, SEED)
	./bin/hanode demo storm --for $(or $(DURATION),2h) --seed $(or $(SEED),0) --profile "$(or $(PROFILE),normal)" --out $(or $(OUT),storm.json) $(if $(GO_ON),--go-on)

SHOTS ?= shots
AXE_VERSION = 4.14.1
AXE_CACHE = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/hanode/axe-$(AXE_VERSION)
AXE = $(AXE_CACHE)/node_modules/axe-core/axe.min.js
$(AXE):
	npm install --no-audit --no-fund --ignore-scripts --prefix $(AXE_CACHE) axe-core@$(AXE_VERSION)
shots: $(AXE) ## Take screenshots of the console and check accessibility (needs Chromium and npm)
	mkdir -p $(SHOTS)
	HANODE_SHOTS=$(abspath $(SHOTS)) HANODE_AXE=$(AXE) $(GO) test -p 1 -parallel 1 ./internal/test/browser ./internal/admin/web ./internal/sandbox/lab -run '^Test(Shots|EachScreenOfTheManual|Console)' -count=1 -timeout 1h -v

OIDC_VERSION = 9.16.1
OIDC_CACHE = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/hanode/oidc-provider-$(OIDC_VERSION)
OIDC = $(OIDC_CACHE)/node_modules/oidc-provider/lib/index.js
$(OIDC):
	npm install --no-audit --no-fund --ignore-scripts --prefix $(OIDC_CACHE) oidc-provider@$(OIDC_VERSION)
test-access: $(OIDC) ## Single sign-on behind nginx, login in WebKit, and availability across restarts (needs Chromium, nginx and npm)
	HANODE_ACCESS=1 HANODE_OIDC_PROVIDER=$(OIDC) $(GO) test -p 1 -parallel 1 ./internal/daemon/output ./internal/sandbox/lab \
	  -run '^Test(AUnitIsFollowedInARealJournal|SingleSignOnBehindNginx|LoginOverPlainHTTPInWebKit|AvailabilityAcrossRestarts)$$' -count=1 -timeout 30m -v

##@ Benchmarks

bench-failover: build ## Outage after each kind of fault (RUNS=20, FAULTS, PROFILE, PEER)
	./bin/hanode demo bench --runs $(or $(RUNS),20) --out $(or $(OUT),bench.json) --faults "$(FAULTS)" --profile "$(PROFILE)" $(if $(VOLUME),--volume) \
	  --peer "$(PEER)" --peers-dir "$(or $(PEERS_DIR),contrib/peers)"

bench-ultrafast: ## A dead node with the profile ultrafast, compared with keepalived at 10 ms (RUNS=5)
	$(MAKE) bench-failover PROFILE=ultrafast PEER=keepalived FAULTS=leader-dead,follower-dead RUNS=$(or $(RUNS),5)

CLUSTERS ?= hanode,pacemaker
bench-units: ## Six programs under four faults, compared with Pacemaker
	HANODE_MACHINES=1 HANODE_SIX=$(CLUSTERS) $(GO) test ./internal/test/machine -run TestSixPrograms -count=1 -timeout 1h -v

bench-scale: build ## Start, failover and idle cost with many services (SERVICES, HOT=1)
	./bin/hanode demo scale --services "$(or $(SERVICES),10 500)" --for $(or $(DURATION),10s) --profile "$(PROFILE)" $(if $(HOT),--hot) --out $(or $(OUT),scale.json)

idle: build ## CPU and memory use of an idle cluster
	./bin/hanode demo idle --for $(or $(DURATION),20s) --profile "$(PROFILE)"

bench-volume: ## Volumes, compared with ext4, GlusterFS and PostgreSQL's replication (QUICK=1)
	$(GO) build -trimpath -o bin/volbench ./internal/test/volbench
	./bin/volbench run $(if $(QUICK),--quick) --out $(or $(OUT),volume-bench.json) --systems "$(SYSTEMS)" --workloads "$(WORKLOADS)" $(if $(ROUNDS),--rounds $(ROUNDS))

bench-drbd: build ## Volumes, compared with DRBD on qemu machines (SYSTEMS, WORKLOADS, DISKS=fast,slow, ROUNDS=5, SCALE=1)
	HANODE_VMS=$(or $(ACCEL),1) HANODE_VMS_PROGRAMS=$(abspath bin) HANODE_VMS_SLOWDOWN=$(SLOWDOWN) HANODE_VMS_SYSTEMS=$(SYSTEMS) HANODE_VMS_WORKLOADS=$(WORKLOADS) HANODE_VMS_DISKS=$(DISKS) \
	  HANODE_VMS_ROUNDS=$(ROUNDS) HANODE_VMS_SCALE=$(SCALE) HANODE_VMS_LEASE=$(LEASE) HANODE_VMS_OUT=$(abspath bin/vms) \
	  HANODE_BENCH_DRBD=$(abspath $(or $(OUT),bin/drbd-bench.json)) $(GO) test ./internal/test/vm -run TestBenchDRBD -count=1 -timeout 0 -v

bench-image: ## Creating small files until they are durable: the image layout, compared with ext4 (ROUNDS=9)
	$(MAKE) bench-volume QUICK=1 SYSTEMS=local,hanode-image WORKLOADS=create_4k_durable,untar_durable ROUNDS=$(or $(ROUNDS),9)

bench-pgbench: ## pgbench on a volume, compared with PostgreSQL's synchronous standby (ROUNDS=15, SYSTEMS=a,b)
	$(GO) build -trimpath -o bin/volbench ./internal/test/volbench
	./bin/volbench pgbench --rounds $(or $(ROUNDS),15) $(if $(SYSTEMS),--systems "$(SYSTEMS)")

bench-rewind: ## Archives, drills and rewinds of PostgreSQL (TURN=30 seconds, MIB=1024)
	$(GO) test ./replication/archive -run '^TestMeasureOpen$$' -count=1 -v -timeout 0 -measure 24h
	HANODE_JOBS=1 HANODE_BENCH_REWIND="$(or $(TURN),30) $(or $(MIB),1024)" $(GO) test ./internal/sandbox/lab -run '^TestMeasureRewind$$' -count=1 -v -timeout 0

bench-resync: ## Resync, compared with rsync (MIB=1024, MANY=1000000)
	$(GO) test ./replication/resync -run '^TestMeasure$$' -timeout 60m -v -measure $(abspath $(or $(OUT),bench-resync.json)) -rounds $(or $(RUNS),5) -mib $(or $(MIB),1024) -many $(or $(MANY),1000000)

bench-link: build ## First copy over a 150 ms round trip, compared with plain TCP (RUNS=3, MIB=256, KIB=16, MBIT=1000, BUFFERS, WORKLOADS)
	HANODE_BENCH_LINK="$(abspath bin) $(or $(WORKLOADS),large+small) $(or $(RUNS),3) $(or $(MIB),256) $(or $(KIB),16) $(or $(MBIT),1000) $(or $(BUFFERS),0)" \
	  $(GO) test ./internal/sandbox/lab -run '^TestMeasureLongLink$$' -count=1 -timeout 1h -v

bench-files: ## A volume with many files (FILES=1000000)
	HANODE_FILES=$(or $(FILES),1000000) $(GO) test ./replication/server -run '^TestManyFiles$$' -count=1 -timeout 3h -v

bench-recovery: ## Bytes read by the resync after a power cut; needs 8 GiB of memory (GIB="10 20")
	$(GO) test ./replication/server -run RecoveryOfALargeVolume -count=1 -timeout 3h -v -recovery-gib="$(or $(GIB),10 20)"

bench-memory: ## Checkpoints of replicated memory, compared with plain TCP
	$(GO) test ./replication/memory -run '^TestMeasure$$' -count=1 -v -measure $(abspath $(or $(OUT),memory-bench.json)) $(if $(TIME),-measure.time $(TIME))

bench-checkpoint: ## Only the synchronous checkpoint of 4 KiB, compared with a TCP round trip (RUNS=30)
	$(GO) test ./replication/memory -run '^TestMeasureCheckpoint$$' -count=1 -v -measure.turns $(or $(RUNS),30)

bench-sites: build bin/$(RELEASE)/hanode ## Failover between two sites (ROWS, FLAGS)
	./bin/hanode demo sites --runs $(or $(RUNS),20) --rows "$(ROWS)" --released bin/$(RELEASE) --out $(or $(OUT),sites.jsonl) $(FLAGS)

bench-groups: build ## Apache, an application and PostgreSQL as one group through nine site faults (RUNS, FLAGS)
	./bin/hanode demo sites --group --runs $(or $(RUNS),1) --rows $(or $(ROWS),faults) --out $(or $(OUT),groups.jsonl) $(FLAGS)

bench-console: ## Load time and cost of the console (needs Chromium)
	HANODE_CONSOLE=$(or $(DURATION),60s) $(GO) test ./internal/sandbox/lab -run '^TestMeasureConsole$$' -count=1 -timeout 1h -v

bench-release: ## This tree, compared with RELEASE (PAIRS=5, AREAS=a,b)
	d=$$(mktemp -d) && trap 'rm -rf $$d' EXIT && git archive $(RELEASE) | tar -x -C $$d && \
	  $(GO) run ./internal/test/beside -earlier $$d -pairs $(or $(PAIRS),5) -areas "$(AREAS)"
