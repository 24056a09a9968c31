package main

import "slices"

const (
	lab      = "./internal/sandbox/lab"
	sim      = "./internal/sandbox/sim"
	machine  = "./internal/test/machine"
	model    = "./internal/test/model"
	operator = "./internal/test/operator"
	vm       = "./internal/test/vm"
	archive  = "./replication/archive"
	memory   = "./replication/memory"
	resync   = "./replication/resync"
	server   = "./replication/server"
	stream   = "./replication/stream"

	serial    = "-parallel 1"
	untimed   = "HANODE_TIER=cluster "
	fixedSeed = "HANODE_SEED= "
	crashSeed = " ${SEED:+-crash-seed=$SEED}"
	kills     = "-kills=${KILLS:-200}" + crashSeed
	debs      = "HANODE_DEBS=${HANODE_DEBS:-$scratch} "
	vms       = "HANODE_VMS=${ACCEL:-1} HANODE_VMS_LEASE=$LEASE "
	vmCuts    = `HANODE_VMS_CUTS=$CUTS HANODE_VMS_OUT=$(abs "${OUT:-bin/vms}") `
	vmVolumes = "HANODE_VMS_PROGRAMS=$PWD/bin HANODE_VMS_SLOWDOWN=$SLOWDOWN HANODE_VMS_SYSTEMS=$SYSTEMS "
	release   = "${RELEASE:-5eec390}"

	debian     = "Debian's archive"
	containers = "systemd-container, mmdebstrap, " + debian
	qemu       = "qemu-system-x86, qemu-utils, mmdebstrap, e2fsprogs, openssh-client, xz-utils, postgresql, gcc"
	ext4       = "e2fsprogs, loop devices"
	history    = "the git history"
)

// table lists every long suite and benchmark: kind, name, duration, purpose, needs and steps.
var table = []entry{
	{suite, "timing", "20 min", "Every time bound of make test and make test-cluster",
		"the packages in .ci/run, postgresql, rsync, resource-agents, fence-agents, monitoring-plugins-basic",
		[]step{{expand: timingSteps}}},
	{suite, "long", "7 min", "The slowest tests of real daemons", "nginx, nftables", []step{
		{env: "HANODE_LONG=1", packages: lab, timeout: "45m", run: "CopiesAreVerified|TenThousandCalls|AForecastComes|" +
			"MovesToNewAddresses|SitesBehindNAT|SetOfAnySize|SiteWithoutQuorum|ScreensOfTheDocument|HungNginx"}}},
	{suite, "random", "10 min", "The package tests of make test with a random seed", "", []step{{shell: "$MAKE test-units"}}},
	{suite, "mutants", "30 min", "The share of sampled mutants that make test kills", "cgroup v2", []step{
		{shell: fixedSeed + `HANODE_TIER= MAKEFLAGS= $GO run ./internal/test/mutation/sample -seed ${SEED:-1} -n ${N:-100} ` +
			`-packages "$PACKAGES" -id "$MUTANT"`}}},
	{suite, "mutations", "1 h", "Each known bug must fail a test", "", []step{
		{env: untimed + fixedSeed + "HANODE_MUTATIONS=${MUTATIONS:-all}", packages: "./internal/test/mutation", timeout: "3h"}}},

	// Compatibility
	{suite, "upgrade", "15 min", "Rolling upgrades and mixed clusters with every release", history + ", " + containers,
		slices.Concat(resyncUpgrade, []step{
			// GetsAnArchive and OfAnEarlierRelease set up their cluster with init --start, which 5eec390 lacks.
			withRelease("5eec390", "AReleasedClusterIsUpgraded"),
			withRelease("34251dde", "AReleasedCluster"),
			withRelease("b047245f", "AReleasedCluster"),
			withRelease("5eec390/hanode", "BothSidesWroteIsMergedAs"),
			withRelease("34251dde/hanode", "BothSidesWroteIsMergedAs|OfAnEarlierRelease|DuringAnUpgrade"),
			withRelease("b047245f/hanode", "BothSidesWroteIsMergedAs|DuringAnUpgrade"),
		}, memoryUpgrade)},
	{suite, "resync-upgrade", "8 min", "The part of upgrade that tests resync and verification", history, resyncUpgrade},
	{suite, "memory-upgrade", "5 min", "The part of upgrade that tests replicated memory", history, memoryUpgrade},

	// Crashes and data
	{suite, "crash", "1 h", "Random kills of volume servers and applications, and the next three suites", ext4,
		slices.Concat([]step{
			{packages: server, run: "CrashThroughTheMount", flags: kills},
			{packages: server, run: "^TestCrashThroughTheMount$", flags: "-bulk-scale 4096 " + kills},
			{packages: stream, run: "Crash", flags: kills},
			crashMemory(""),
		}, crashRewind, crashPower)},
	{suite, "crash-memory", "1 min", "Random kills with replicated memory", "", []step{crashMemory("")}},
	{suite, "crash-rewind", "15 min", "Rewinds interrupted by kills, power cuts and site failovers", ext4, crashRewind},
	{suite, "crash-power", "15 min", "Replicas are equal after random power cuts", ext4, crashPower},
	{suite, "repair", "5 min", "Loss of the source during a resync and a rollback", "", []step{
		{packages: server, run: "LostDuringARepair", flags: "-repair-losses=${LOSSES:-50}" + crashSeed},
		{packages: resync, run: "Rollback", flags: "-seeds 400"}}},
	{suite, "image", "15 min", "The image layout under kills, failovers and site moves", ext4 + ", CAP_SYS_RESOURCE", []step{
		{packages: server + " ./replication/volume", run: "AnImage", skip: "CrashThroughTheMount"},
		{packages: server, run: "CrashThroughTheMountWithAnImage", flags: kills},
		{env: "HANODE_IMAGE=1", packages: lab, run: "AnImage"}}},
	{suite, "rewind", "70 min", "Every restore point of random histories and of a counter", "", []step{
		{packages: archive, run: "EverySnapshot", flags: "-rounds 80 -seeds ${SEEDS:-50}"},
		{env: "HANODE_REWIND=${DURATION:-1h}", packages: lab, run: "^TestTheCounterIsRightAtEverySecond$"}}},
	{suite, "rewind-databases", "15 min", "Rewinds of databases under load", "postgresql, mariadb-server, sqlite3", []step{
		{env: "HANODE_REWIND_POINTS=${POINTS:-20}", packages: lab, run: "DatabasesOpenEveryRestorePoint|ARewindThatFails"}}},
	{suite, "rewind-space", "6 min", "Rewinds and their undo on nearly full disks", ext4 + ", python3", []step{
		{env: "HANODE_REWIND_SPACE=1", packages: lab, run: "^TestTightDisk", timeout: "40m", flags: serial}}},
	{suite, "jobs", "5 min", "Backups, drills and their sandbox", "postgresql, restic, systemd", []step{
		{env: "HANODE_JOBS=1 HANODE_JOBS_SCALE=$SCALE", packages: lab, run: "^TestJobs", timeout: "1h"}}},
	{suite, "recovery", "3 min", "Recovery from restic on S3 after a total loss, and renaming a volume",
		"restic, curl, weed (seaweedfs from conda-forge)", []step{
			{env: "HANODE_RECOVERY=1", packages: lab, run: "^TestRecovery(From|Of)", timeout: "20m", flags: serial}}},

	// Faults
	{suite, "mishaps", "20 min", "The status during everyday faults, including the slow ones", "", []step{
		{env: "HANODE_MISHAPS=all", packages: lab, run: "^TestMishaps$", timeout: "30m"}}},
	{suite, "topologies", "8 min", "Node failures and changes in clusters of 3, 5 and 16 nodes", "python3", []step{
		{env: "HANODE_TOPOLOGIES=1", packages: sim, run: "TestStatusPredicts", timeout: "10m"},
		{env: "HANODE_TOPOLOGIES=1", packages: lab, run: "TestTopologies", timeout: "1h", flags: "-parallel 2"}}},
	{suite, "detection", "2 min", "Detection times of hung programs, disks and links", "nginx, postgresql, " + ext4, []step{
		{env: "HANODE_DETECTION=${RUNS:-3}", packages: lab, run: "^Test(DetectionOf|LeavingUltrafast)",
			timeout: "30m", flags: serial}}},
	{suite, "replication", "25 min", "Databases that replicate themselves, under scripted and random faults", "postgresql, mariadb-server, redis-server, " + ext4, []step{
		{env: untimed + "HANODE_REPLICATION=1 HANODE_REPLICATION_FAULTS=${FAULTS:-500} HANODE_SEED=${SEED:-1}", packages: lab,
			run: "^TestReplication", skip: "ClaimsComeTrue", timeout: "2h", flags: "-parallel 2"}}},
	{suite, "fence", "2 min", "Fence agents that fail, hang or lie, and a shared disk", ext4, []step{
		{env: "HANODE_FENCE=1", packages: lab, run: "TestASharedDisk|TestFencing", timeout: "30m"}}},
	{suite, "sites", "1 h", "Two sites under rare faults", "bind9, bird2, nftables", []step{
		{env: "HANODE_SITES=1 HANODE_SITE_TROUBLES=1 HANODE_LONG=1", packages: lab, timeout: "1h",
			run:  "Site|AsyncReplica|IsGivenUpOnly|StatusNamesACommand",
			skip: "^Test(Jobs|Console|Guide|Incident|Topologies|Verify|AnImage|ALongLink|ServicesWithoutVolumes)"}}},
	{suite, "groups", "5 min", "Groups, and services without volumes, at two sites", "apache2, postgresql", []step{
		{env: "HANODE_GROUPS=1", packages: lab, timeout: "20m",
			run: "^Test(CommandsApplyToAWholeGroup|ServicesWithoutVolumesHaveASecondSite)$"}}},
	{suite, "operator", "2 min", "Random faults and commands: two sites, or the life of data from SEED=100000", ext4, []step{
		{packages: operator, run: "^TestRandomOperator$",
			env: "HANODE_OPERATOR_SEED=${SEED:-1} HANODE_OPERATOR_DURATION=$DURATION HANODE_OPERATOR_EPISODES=$EPISODES " +
				"HANODE_OPERATOR_PARALLEL=$PARALLEL HANODE_OPERATOR_ARCHIVE=$ARCHIVE " +
				`HANODE_OPERATOR_PROGRAMS=$(abs "$PROGRAMS") HANODE_OPERATOR_OUT=$(abs "${OUT:-bin/operator}")`}}},
	{suite, "storm", "2 h", "Random faults while programs write", "", demo(`storm --for ${DURATION:-2h} --seed ${SEED:-0} ` +
		`--profile ${PROFILE:-normal} --out "${OUT:-storm.json}" ${GO_ON:+--go-on}`)},
	{suite, "soak-cpu", "10 min", "No failover under CPU load", "stress-ng",
		demo("soak cpu --for ${DURATION:-10m} --profile ${PROFILE:-normal}")},
	{suite, "soak-fsync", "10 min", "No failover under disk load", "stress-ng",
		demo("soak fsync --for ${DURATION:-10m} --profile ${PROFILE:-normal}")},
	{suite, "soak-rest", "1 h", "No failover without load; it also reports gaps and the machine's stalls", "",
		demo(`soak rest --for ${DURATION:-1h} --profile ${PROFILE:-ultrafast} ${OUT:+--out "$OUT"}`)},
	{suite, "soak-memory", "2 h", "Flat memory use with PostgreSQL, rewind and regular switchovers", "postgresql", []step{
		{shell: "mkdir -p bin"},
		{packages: lab, run: "^TestSoakMemoryStaysFlat$", env: "HANODE_SOAK=${DURATION:-2h} HANODE_SOAK_EVERY=${EVERY:-2m} " +
			`HANODE_SOAK_PROFILE=${PROFILE:-normal} HANODE_SOAK_OUT=$(abs "${OUT:-bin/soak-memory.tsv}")`}}},

	// Models and predictions
	{suite, "model", "hours", "The model checks with larger bounds", "", []step{
		{env: "HANODE_MODEL=deep", packages: model + " ./cluster/ticket ./replication/native"},
		{env: "HANODE_MODEL=deep", packages: "./internal/test/bubble", run: "^TestModel"}}},
	{suite, "sim", "1 h", "The simulator with more seeds", "", []step{
		{env: "HANODE_SIM_SEEDS=${SEEDS:-10000}", packages: sim}}},
	{suite, "sim-sites", "hours", "Two simulated sites", "", []step{
		{env: "HANODE_SIM_DAYS=${DAYS:-100}", packages: sim, run: "TwoSitesNever|OfTheTicket"}}},
	{suite, "simulate", "10 min", "hanode simulate, compared with real faults", "", []step{
		{env: "HANODE_SIMULATE=${RUNS:-21} HANODE_SIMULATE_PROFILE=$PROFILE", packages: lab,
			run: "^TestSimulatePredicts/$SITUATIONS", timeout: "1h", flags: serial}}},
	{suite, "forecast", "10 min", "Switchover forecasts, compared with the outages of real programs", debian + ", an idle machine", []step{
		{env: debs + "HANODE_FORECAST=${PROGRAMS:-all}", packages: lab, run: "TestForecastsOfRealPrograms", timeout: "1h"}}},
	{suite, "claims", "2 h", "Random faults in simulated time, acting on what the status claims", "", []step{
		{packages: sim, run: "^TestEveryClaimComesTrue$", timeout: "3h", flags: "-cpu 1 -claims.seed ${SEED:-1} -claims.states ${STATES:-100000}"},
		{packages: "./internal/test/operations", run: "^TestClaimsHoldWhenActedOn$", timeout: "1h", flags: "-walk.seed ${SEED:-1} -walk.seeds ${RUNS:-100}"}}},
	{suite, "claims-replication", "12 min", "What the status claims about PostgreSQL's own replication, with real faults", "postgresql", []step{
		{env: untimed + "HANODE_REPLICATION=1", packages: lab, run: "^TestReplicationClaimsComeTrue$/$STATES", timeout: "1h", flags: serial}}},
	{suite, "needs", "7 min", "Breaks each need of a failover on each member", "nftables, perl", []step{
		{env: "HANODE_VERIFY=1", packages: lab, run: "^TestVerifyEachBrokenNeedEndsProtection$", timeout: "30m", flags: "-parallel 6"}}},
	{suite, "verify", "25 min", "hanode verify with real faults and programs, and its cost", debian + ", " + history, []step{
		{shell: `[ -n "$HANODE_RELEASED" ] || ` + buildRelease("34251dde").shell},
		{env: debs + "HANODE_VERIFY=${SERVICES:-20} HANODE_RELEASED=${HANODE_RELEASED:-$PWD/bin/34251dde/hanode}",
			packages: lab, run: "^TestVerify", timeout: "1h", flags: serial}}},

	// Other programs, and the guides
	{suite, "examples", "1 h", "Each example spec with Debian's package of its program", debian, []step{
		{env: debs + "HANODE_EXAMPLES=${EXAMPLES:-all}", packages: lab, run: "TestEveryExampleServes", timeout: "1h"}}},
	{suite, "vm-example", "7 min", "The example vm under faults, with a writer inside the virtual machine",
		debian + ", qemu-system-x86, qemu-utils, socat, curl, syslinux, syslinux-common, mtools, fdisk, e2fsprogs", []step{
			{env: debs + "HANODE_VM_EXAMPLE=1", packages: lab, run: "TestTheVMExample", timeout: "40m"}}},
	{suite, "iscsi", "3 min", "The example iscsi with a real initiator, under faults, a rewind and a drill", containers, []step{
		{env: "HANODE_MACHINES=1 HANODE_MACHINE_EXAMPLES=1", packages: machine, run: "^TestExampleISCSI$", timeout: "30m"}}},
	{suite, "compose", "5 min", "The example compose with Debian's Docker, under faults, a rewind and a drill", containers, []step{
		{env: "HANODE_MACHINES=1 HANODE_MACHINE_EXAMPLES=1", packages: machine, run: "^TestExampleCompose$", timeout: "30m"}}},
	{suite, "agents", "10 min", "Debian's OCF agents; AGENTS takes their names, metadata, checks and faulty",
		debian + ", loop devices, kmod, resource-agents, apache2, mariadb-server, postgresql-15, rpcbind, monitoring-plugins-basic",
		[]step{
			{env: "HANODE_AGENTS=all", packages: "./failover/agent", run: "AgainstMariaDB", timeout: "10m"},
			{env: debs + "HANODE_AGENTS=${AGENTS:-all}", packages: lab, timeout: "1h",
				run: "DebianAgent|FaultyAgent|ChecksAgainstRealServers"}}},
	{suite, "identity", "10 min", "Routes, file servers and cloud addresses: the scenarios gateway, mounts and cloud",
		debian + ", qemu-system-x86, busybox-static, gcc, nftables, jq", []step{
			{env: debs + "HANODE_IDENTITY=${SCENARIOS:-all}", packages: lab, run: "^TestIdentity", timeout: "1h", flags: serial}}},
	{suite, "galera", "5 min", "MariaDB with Galera under writes and faults",
		"mariadb-server, mariadb-backup, galera-4, galera-arbitrator-4, socat", []step{
			{env: "HANODE_GALERA=${PROFILE:-wan}", packages: lab, run: "TestGalera", timeout: "40m"}}},
	{suite, "long-guides", "7 min", "The guides for a stretched pair, running both sites, and five-minute timeouts", "", []step{
		{env: "HANODE_LONG_GUIDES=1", packages: lab, run: "^TestGuide", timeout: "30m", flags: "-parallel 4"}}},
	{suite, "converters", "10 min", "The converters on Debian's unit and keepalived files", debian + ", systemd", []step{
		{env: debs + "HANODE_CONVERTERS=1", packages: "./internal/daemon/preflight ./cmd/hanode " + lab,
			run: "^TestCorpus", timeout: "1h"}}},
	{suite, "cibs", "5 min", "Import of every *.xml and *.res file in the directory CIBS",
		"such files, for example cts/scheduler/xml from Pacemaker's source", []step{
			{shell: `: "${CIBS:?set it to a directory}"`},
			{env: `HANODE_CIBS=$(abs "$CIBS")`, packages: "./internal/admin/import/pacemaker", run: "TestCorpus", timeout: "1h"}}},

	// Consoles
	{suite, "terminal", "4 min", "The terminal console against real daemons", "tmux", []step{
		{env: "HANODE_TERMINAL=1", packages: lab, run: "^TestTerminalConsole", timeout: "30m", flags: serial}}},
	{suite, "incidents", "10 min", "The headline, incident and notification of each fault", "chromium, tmux, an idle machine", []step{
		{env: "HANODE_TERMINAL=1 HANODE_INCIDENTS=${SERVICES:-1,500}", packages: lab, run: "^TestIncident",
			timeout: "1h", flags: serial}}},
	{suite, "shots", "12 min", "Screenshots, accessibility and speed of the web console", "chromium, npm, an idle machine", []step{
		{shell: `$MAKE "$AXE"; mkdir -p "${SHOTS:-shots}"`},
		{env: `HANODE_SHOTS=$(abs "${SHOTS:-shots}") HANODE_AXE=$AXE`, timeout: "1h", flags: serial,
			packages: "./internal/test/browser ./internal/admin/web " + lab, run: "^Test(Shots|EachScreenOfTheManual|Console)"}}},
	{suite, "access", "5 min", "Single sign-on, login in WebKit, availability across restarts, and a unit's output",
		"chromium, nginx, npm, systemd, webkit2gtk-driver, xvfb, xauth", []step{
			{shell: `$MAKE "$OIDC"`},
			{env: "HANODE_ACCESS=1 HANODE_OIDC_PROVIDER=$OIDC", packages: "./internal/daemon/output " + lab,
				run:     "InARealJournal|SingleSignOnBehindNginx|InWebKit|AvailabilityAcrossRestarts",
				timeout: "30m", flags: serial}}},

	// Whole machines
	{suite, "packages", "10 min", "The packages of amd64 and arm64", "a cross compiler, qemu-user, rpm", []step{
		{env: "HANODE_PACKAGES=1", packages: "./internal/admin/cli", run: "TestPackagesOfBothArchitectures", timeout: "1h"}}},
	{suite, "release", "20 min", "Reproducible builds, and installation and upgrade from the signed repositories",
		history + ", " + containers + ", a cross compiler, gnupg, apt-utils, rpm, createrepo-c, dnf", []step{
			{env: "HANODE_MACHINES=1", packages: machine, run: "^TestRelease$", timeout: "1h"}}},
	{suite, "machines", "1 h", "Units, installation and upgrades in containers with systemd", containers, []step{
		buildRelease(release),
		{env: "HANODE_MACHINES=1", packages: machine, skip: "^Test(Ansible|SixPrograms|Twin|Example|Release$)", timeout: "1h"},
		{env: "HANODE_MACHINES=1 HANODE_SUITE=trixie", packages: machine, run: "Systemd", timeout: "1h"},
		{env: "HANODE_MACHINES=1 HANODE_RELEASED=$PWD/bin/" + release, packages: lab,
			run: "TestTheFirstHour|TestAReleasedClusterIsUpgraded", timeout: "1h"}}},
	{suite, "twin", "1 h", "Outages after mishaps, compared with a single server", "systemd-container, " + qemu + ", " + debian, []step{
		{packages: machine, run: "^TestTwin$", timeout: "3h",
			env: "HANODE_TWIN=1 HANODE_MACHINES=1 HANODE_VMS=${ACCEL:-1} HANODE_VMS_SLOWDOWN=$SLOWDOWN " +
				`HANODE_TWIN_PROGRAMS=$PROGRAMS HANODE_TWIN_MISHAPS=$MISHAPS HANODE_TWIN_BIN=$(abs "$BINARIES")`}}},
	{suite, "ansible", "10 min", "The Ansible role against containers", containers + ", ansible-core", []step{
		{env: "HANODE_MACHINES=1 HANODE_ANSIBLE=1", packages: machine, run: "Ansible", timeout: "1h"}}},
	{suite, "vms", "90 min", "Power cuts, reboots, disks and networks on virtual machines", qemu, []step{
		{shell: "$MAKE packages"},
		buildRelease("${UPGRADE_FROM:-34251dde}"),
		{packages: vm, skip: "TestKernels|TestBenchDRBD", env: vms + vmCuts + "HANODE_VMS_SCENARIOS=$SCENARIOS " +
			"HANODE_VMS_FAULTS=$FAULTS HANODE_RELEASED=$PWD/bin/${UPGRADE_FROM:-34251dde}"}}},
	{suite, "vms-volumes", "20 min", "The part of vms that cuts the power below each volume setting", qemu, []step{
		buildPrograms, {env: vms + vmCuts + vmVolumes, packages: vm, run: "TestVolumePowerCuts"}}},
	{suite, "kernels", "1 h", "The packet filter, volumes and cgroups on Debian's kernels", qemu + ", lmdb-utils, tdb-tools",
		[]step{{env: "HANODE_VMS=${ACCEL:-1} HANODE_KERNELS=${KERNELS:-5.10,6.1,6.12}", packages: vm, run: "TestKernels"}}},

	{bench, "failover", "40 min", "The outage after each fault that hanode demo faults lists", "",
		benchFailover(`--runs ${RUNS:-20} --faults "$FAULTS" --profile "$PROFILE" --peer "$PEER"`)},
	{bench, "ultrafast", "5 min", "A dead node with the profile ultrafast, compared with keepalived at 10 ms", "keepalived",
		benchFailover("--runs ${RUNS:-5} --faults leader-dead,follower-dead --profile ultrafast --peer keepalived")},
	{bench, "units", "11 min", "Six programs under four faults, compared with Pacemaker", containers, []step{
		{env: "HANODE_MACHINES=1 HANODE_SIX=${CLUSTERS:-hanode,pacemaker}", packages: machine,
			run: "TestSixPrograms", timeout: "1h"}}},
	{bench, "scale", "5 min", "Start, failover and idle cost with many services", "",
		demo(`scale --services "${SERVICES:-10 500}" --for ${DURATION:-10s} --profile "$PROFILE" ${HOT:+--hot} ` +
			`--out "${OUT:-scale.json}"`)},
	{bench, "idle", "1 min", "CPU and memory use of an idle cluster", "", demo(`idle --for ${DURATION:-20s} --profile "$PROFILE"`)},
	{bench, "idle-ratio", "3 min", "CPU use of an idle cluster, compared with release b047245f", history, []step{
		buildRelease("b047245f"),
		{env: "HANODE_IDLE_AGAINST=$PWD/bin/b047245f", packages: lab, run: "^TestIdleCPUCompared", timeout: "1h"}}},
	{bench, "volume", "1 h", "Volumes, compared with ext4, GlusterFS and PostgreSQL's replication", "glusterfs-server, postgresql",
		volbench(`run ${QUICK:+--quick} --out "${OUT:-volume-bench.json}" --systems "$SYSTEMS" --workloads "$WORKLOADS" ` +
			"${ROUNDS:+--rounds $ROUNDS}")},
	{bench, "image", "5 min", "Durable small files in the image layout, compared with ext4", ext4,
		volbench(`run --quick --out "${OUT:-volume-bench.json}" --systems local,hanode-image ` +
			"--workloads create_4k_durable,untar_durable --rounds ${ROUNDS:-9}")},
	{bench, "pgbench", "10 min", "pgbench on a volume, compared with a synchronous standby", "postgresql",
		volbench(`pgbench --rounds ${ROUNDS:-15} ${SYSTEMS:+--systems "$SYSTEMS"}`)},
	{bench, "patroni", "55 min", "Failover of PostgreSQL with its own replication and on a volume, compared with Patroni",
		"postgresql, patroni, etcd-server, python3-etcd, 12 GB of memory, 15 GiB in the temporary directory", []step{
			{env: untimed + `HANODE_BENCH_PATRONI="${RUNS:-10} ${SCALE:-137}" HANODE_BENCH_SYSTEMS="$SYSTEMS"`, packages: lab,
				run: "^TestMeasureAgainstPatroni$", timeout: "3h", flags: serial}}},
	{bench, "drbd", "1 h", "Volumes, compared with DRBD on virtual machines", qemu + ", 8 GB of memory", []step{
		buildPrograms,
		{packages: vm, run: "TestBenchDRBD", env: vms + vmVolumes + "HANODE_VMS_WORKLOADS=$WORKLOADS HANODE_VMS_DISKS=$DISKS " +
			"HANODE_VMS_ROUNDS=$ROUNDS HANODE_VMS_SCALE=$SCALE HANODE_VMS_OUT=$PWD/bin/vms " +
			`HANODE_BENCH_DRBD=$(abs "${OUT:-bin/drbd-bench.json}")`}}},
	{bench, "rewind", "30 min", "Archives, drills and rewinds of PostgreSQL; TURN is in seconds",
		"postgresql, python3, 15 GiB in the temporary directory", []step{
			{packages: archive, run: "^TestMeasureOpen$", flags: "-measure 24h"},
			{env: `HANODE_JOBS=1 HANODE_BENCH_REWIND="${TURN:-30} ${MIB:-1024}"`, packages: lab, run: "^TestMeasureRewind$"}}},
	{bench, "rewind-to", "5 min", "A rewind of PostgreSQL, compared with cp and sync", "postgresql, python3, 15 GiB in the temporary directory", []step{
		{env: `HANODE_JOBS=1 HANODE_BENCH_REWIND="0 ${MIB:-1024}"`, packages: lab, run: "^TestMeasureRewindTo$"}}},
	{bench, "first-copy", "3 min", "The initial sync to tmpfs and to disk, compared with rsync", "rsync", []step{
		{packages: resync, run: "^TestMeasureFirstCopy$", flags: `-measure "$(abs "${OUT:-bench-first-copy.json}")" -rounds ${RUNS:-5} -mib ${MIB:-1024}`}}},
	{bench, "resync", "30 min", "Resync, compared with rsync", "rsync", []step{
		{packages: resync, run: "^TestMeasure$", timeout: "60m", flags: `-measure "$(abs "${OUT:-bench-resync.json}")" ` +
			"-rounds ${RUNS:-5} -mib ${MIB:-1024} -many ${MANY:-1000000}"}}},
	{bench, "link", "3 min", "The first copy over a 150 ms round trip, compared with plain TCP", "the kernel module tun", []step{
		buildPrograms,
		{packages: lab, run: "^TestMeasureLongLink$", timeout: "1h", env: `HANODE_BENCH_LINK="$PWD/bin ` +
			`${WORKLOADS:-large+small} ${RUNS:-3} ${MIB:-256} ${KIB:-16} ${MBIT:-1000} ${BUFFERS:-0}"`}}},
	{bench, "compression", "1 min", "What compression saves on the files in DIRS", "", []step{
		{env: "HANODE_COMPRESS=${DIRS:-/usr/bin}", packages: stream, run: "TestWhatCompressionSaves"}}},
	{bench, "files", "30 min", "A volume with many files", "", []step{
		{env: "HANODE_FILES=${FILES:-1000000}", packages: server, run: "^TestManyFiles$", timeout: "3h"}}},
	{bench, "unchanged", "5 min", "A resync of many unchanged files reads none of them", "4 GiB of memory", []step{
		{packages: "./replication/resync", run: "^TestUnchangedFilesAreNotRead$", timeout: "1h", flags: `-unchanged-files="${FILES:-1000000}"`}}},
	{bench, "recovery", "20 min", "The bytes that a resync reads after a power cut", ext4 + ", 8 GiB of memory", []step{
		{packages: server, run: "RecoveryOfALargeVolume", timeout: "3h", flags: `-recovery-gib="${GIB:-10 20}"`}}},
	{bench, "memory", "1 min", "Checkpoints of replicated memory, compared with plain TCP", "", []step{
		{packages: memory, run: "^TestMeasure$", timeout: "10m",
			flags: `-measure "$(abs "${OUT:-memory-bench.json}")" ${TIME:+-measure.time $TIME}`}}},
	{bench, "checkpoint", "20 s", "A synchronous checkpoint of 4 KiB, compared with a TCP round trip", "", []step{
		{packages: memory, run: "^TestMeasureCheckpoint$", timeout: "10m", flags: "-measure.turns ${RUNS:-30}"}}},
	{bench, "sites", "90 min", "Failover between two sites", history, append([]step{buildRelease(release)},
		demo(`sites --runs ${RUNS:-20} --rows "$ROWS" --released bin/`+release+` --out "${OUT:-sites.jsonl}" $FLAGS`)...)},
	{bench, "groups", "15 min", "A group of three services through nine site faults", "apache2, postgresql",
		demo(`sites --group --runs ${RUNS:-1} --rows ${ROWS:-faults} --out "${OUT:-groups.jsonl}" $FLAGS`)},
	{bench, "console", "5 min", "Load time and cost of the web console", "chromium", []step{
		{env: "HANODE_CONSOLE=${DURATION:-60s}", packages: lab, run: "^TestMeasureConsole$", timeout: "1h"}}},
	{bench, "release", "30 min", "This tree, compared with RELEASE in the areas failover, volumes, memory and resync", history,
		[]step{{shell: "git archive " + release + ` | tar -x -C "$scratch"; ` +
			`$GO run ./internal/test/beside -earlier "$scratch" -pairs ${PAIRS:-5} -areas "$AREAS"`}}},
}

// Steps that several entries share.
var (
	buildPrograms = step{shell: "$MAKE build"}

	crashRewind = []step{
		{packages: server, run: "InterruptedRewinds", flags: "-parallel 6 -rewind-kills=${KILLS:-200}" + crashSeed},
		{packages: "./replication/patch", flags: "-seeds ${KILLS:-200}"},
	}
	crashPower = []step{
		{packages: server, run: "RandomPowerCuts|APowerFailure|StreamsSurvive", flags: "-power-cuts=${KILLS:-200}" + crashSeed},
		{packages: "./replication/tree", run: "LostItsEnd", flags: "-lost-tails=${KILLS:-200}00 ${SEED:+-seed=$SEED}"},
	}
	resyncUpgrade = []step{
		buildRelease("5eec390"), withRelease("5eec390", "WorksWithAReleasedNode"), // it has no sites
		buildRelease("34251dde"), withRelease("34251dde", "WorksWithAReleased"),
		buildRelease("b047245f"), withRelease("b047245f", "WorksWithAReleased"),
	}
	memoryUpgrade = slices.Concat(memoryWith("34251dde"), memoryWith("b047245f"))
)

func buildRelease(commit string) step {
	return step{shell: "$MAKE RELEASE=" + commit + " bin/" + commit + "/hanode"}
}

// withRelease runs lab tests with a release below bin. Some expect its directory, and others its hanode.
func withRelease(path, run string) step {
	env := untimed + "HANODE_MACHINES=1 HANODE_VERIFY=1 HANODE_RELEASED=$PWD/bin/" + path
	return step{env: env, packages: lab, run: run, timeout: "1h"}
}

func crashMemory(env string) step {
	return step{env: env, packages: memory, run: "RandomKills", flags: "-crash.kills ${KILLS:-200} ${SEED:+-crash.seed $SEED}"}
}

// memoryWith tests the Go library of a release against this server, and this library against its server.
func memoryWith(commit string) []step {
	dir := `"$scratch"/` + commit
	return []step{
		{shell: "mkdir " + dir + "; git archive " + commit + " | tar -x -C " + dir + "; $GO test -C " + dir + " -c " + memory},
		crashMemory(untimed + "HANODE_OTHER_APP=" + dir + "/memory.test"),
		crashMemory(untimed + "HANODE_OTHER_SERVER=" + dir + "/memory.test"),
	}
}

func demo(args string) []step {
	return []step{buildPrograms, {shell: "exec ./bin/hanode demo " + args}}
}

func benchFailover(args string) []step {
	return demo("bench " + args + ` --out "${OUT:-bench.json}" ${VOLUME:+--volume} --peers-dir "${PEERS_DIR:-contrib/peers}"`)
}

func volbench(args string) []step {
	return []step{{shell: "$GO build -trimpath -o bin/volbench ./internal/test/volbench"}, {shell: "exec ./bin/volbench " + args}}
}
