package spec

import (
	"slices"
	"strings"
)

// This file classifies the directives that the converter does not carry. Every list is an allowlist: a directive of [Service] that
// is in none of them may restrict the program, so the unit is left to systemd.

// harmlessDirectives change nothing about how the program runs under hanode.
var harmlessDirectives = map[string][]string{
	"Unit":    strings.Fields("Description Documentation SourcePath DefaultDependencies IgnoreOnIsolate CollectMode RefuseManualStart RefuseManualStop"),
	"Install": strings.Fields("WantedBy Alias Also DefaultInstance"),
	"Service": strings.Fields("GuessMainPID CPUAccounting MemoryAccounting IOAccounting BlockIOAccounting TasksAccounting IPAccounting"),
}

// bootTargets have been reached before hanode starts, so an ordering on them is harmless.
var bootTargets = strings.Fields("sysinit.target basic.target local-fs.target syslog.target network.target network-online.target")

// reportedDirectives are directives of [Service] that neither grant nor restrict access. A trailing * matches any suffix.
var reportedDirectives = []struct{ names, why string }{
	{"Restart RestartSec RestartSteps RestartMaxDelaySec RestartMode RestartPreventExitStatus RestartForceExitStatus SuccessExitStatus StartLimit* FailureAction RebootArgument OOMPolicy",
		"hanode treats every exit as a failure and handles it according to on_failure"},
	{"ExecReload ReloadSignal", "hanode has no reload command"},
	{"PIDFile", "hanode supervises the process that it started, and neither reads nor removes this file"},
	{"RemainAfterExit ExitType", "the service fails when the process that hanode started exits"},
	{"KillMode SendSIGKILL SendSIGHUP FinalKillSignal RestartKillSignal TimeoutAbortSec TimeoutStartFailureMode TimeoutStopFailureMode TimeoutCleanSec",
		"hanode signals the main process, then kills all remaining processes"},
	{"WatchdogSec WatchdogSignal RuntimeMaxSec RuntimeRandomizedExtraSec", "hanode has no such timer. Add a check block"},
	{"StandardOutput StandardError Syslog* LogLevelMax LogRateLimit* LogExtraFields LogFilterPatterns LogNamespace", "the output goes to hanode's log"},
	{"Sockets NonBlocking FileDescriptorStore* OpenFile StandardInput*", "hanode does not pass sockets or standard input to the program"},
	{"Limit* TasksMax MemoryMax MemoryLimit MemoryHigh MemoryLow MemoryMin MemorySwapMax CPUQuota* CPUWeight CPUShares StartupCPU* IOWeight BlockIOWeight Slice",
		"hanode does not set this resource limit"},
	{"Nice OOMScoreAdjust CPUScheduling* CPUAffinity IOScheduling* NUMA* TimerSlackNSec", "the program runs with default scheduling and OOM settings"},
	{"NotifyAccess BusName IgnoreSIGPIPE PassEnvironment RuntimeDirectoryPreserve Delegate Utmp*", noEquivalent},
}

const noEquivalent = "the spec has no equivalent"

// switchDirectives restrict the program unless they are false.
var switchDirectives = strings.Fields(`DynamicUser RemoveIPC PrivateTmp PrivateDevices PrivateNetwork PrivateUsers PrivateMounts PrivateIPC PrivatePIDs ProtectSystem ProtectHome
	ProtectKernelTunables ProtectKernelModules ProtectKernelLogs ProtectClock ProtectControlGroups ProtectHostname MemoryDenyWriteExecute RestrictNamespaces RestrictRealtime
	RestrictSUIDSGID LockPersonality`)

// resettableDirectives are those of [Service] for which an empty value discards the earlier ones. For others it is invalid or, as with
// CapabilityBoundingSet=, the strictest setting.
var resettableDirectives = strings.Fields(`ExecCondition ExecStartPre ExecStart ExecStartPost ExecReload ExecStop ExecStopPost User Group SupplementaryGroups WorkingDirectory
	Environment EnvironmentFile PassEnvironment UnsetEnvironment AmbientCapabilities PIDFile PAMName RootDirectory RuntimeDirectory StateDirectory CacheDirectory LogsDirectory
	ConfigurationDirectory MemoryMax MemoryLimit SystemCallFilter SystemCallArchitectures RestrictAddressFamilies ReadWritePaths ReadOnlyPaths InaccessiblePaths ExecPaths NoExecPaths
	IPAddressAllow IPAddressDeny DeviceAllow`)

// dropOverridden marks the assignments that a later one cancels.
func (c *converter) dropOverridden() {
	earlier := map[string][]*assignment{}
	for _, a := range c.all {
		if a.section != "Service" {
			continue
		}
		on, valid := unitBool(a.value)
		earlier[a.key] = append(earlier[a.key], a)
		if a.value == "" && contains(resettableDirectives, a.key) || valid && !on && contains(switchDirectives, a.key) {
			for _, e := range earlier[a.key] {
				c.record(e, UnitHarmless, "")
			}
			delete(earlier, a.key)
		}
	}
	c.service = earlier
}

// classify decides about an assignment that the converter has not used.
func classify(a *assignment) (UnitResult, string) {
	switch {
	case strings.HasPrefix(a.key, "X-") || strings.HasPrefix(a.section, "X-") || contains(harmlessDirectives[a.section], a.key):
		return UnitHarmless, ""
	case a.key == "":
		return UnitDiffers, `systemd and hanode ignore a line without "="`
	case a.section == "Install":
		return UnitDiffers, "hanode does not make other units depend on this service"
	case a.section == "Unit":
		return classifyUnitSection(a)
	case a.section != "Service":
		return UnitDiffers, "systemd and hanode ignore a line outside [Unit], [Service] and [Install]"
	case a.key == "KillMode" && a.value == "mixed", a.key == "RemainAfterExit" && isFalse(a.value):
		return UnitCarried, ""
	case a.key == "DynamicUser":
		return UnitNeedsSystemd, "hanode cannot allocate a temporary user"
	}
	for _, r := range reportedDirectives {
		for name := range strings.FieldsSeq(r.names) {
			if prefix, wild := strings.CutSuffix(name, "*"); a.key == name || wild && strings.HasPrefix(a.key, prefix) {
				return UnitDiffers, r.why
			}
		}
	}
	return UnitNeedsSystemd, "only systemd enforces this setting"
}

func classifyUnitSection(a *assignment) (UnitResult, string) {
	switch {
	case (a.key == "After" || a.key == "Wants" || a.key == "Requires") && !slices.ContainsFunc(strings.Fields(a.value), func(u string) bool { return !contains(bootTargets, u) }):
		return UnitHarmless, ""
	case strings.HasPrefix(a.key, "Condition") || strings.HasPrefix(a.key, "Assert"):
		return UnitDiffers, "hanode does not test this condition. Use a before-start hook if you need it"
	case strings.HasPrefix(a.key, "StartLimit"):
		return UnitDiffers, reportedDirectives[0].why
	case contains(strings.Fields("After Before Wants Requires Requisite BindsTo PartOf Upholds Conflicts RequiresMountsFor WantsMountsFor"), a.key):
		return UnitDiffers, "hanode does not start, stop or wait for other units"
	}
	return UnitDiffers, noEquivalent
}

func isFalse(s string) bool {
	value, ok := unitBool(s)
	return ok && !value
}
