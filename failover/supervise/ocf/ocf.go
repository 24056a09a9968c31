// Package ocf runs OCF resource agents as version 1.1 of the OCF Resource Agent API defines: it finds them, builds their environment, runs one
// action with a time limit, interprets the exit code, and reads and checks their metadata.
//
// It keeps no state and never decides which action to run. Package supervise does that for processes, and package agent for checks.
//
// An agent is not trusted to behave. Every action is killed at its timeout and is abandoned if it does not die. Output is read at a limited
// rate, and only a few lines of it are kept.
package ocf

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/failover/supervise/launch"
)

// The actions that hanode uses.
const (
	Start       = "start"
	Stop        = "stop"
	Monitor     = "monitor"
	ValidateAll = "validate-all"
	MetaData    = "meta-data"
)

// Code is the exit code of an action.
type Code int

const (
	NoCode          Code = -1 // the action did not exit normally
	Success         Code = 0
	ErrGeneric      Code = 1
	ErrArgs         Code = 2
	Unimplemented   Code = 3
	ErrPerm         Code = 4
	ErrInstalled    Code = 5
	ErrConfigured   Code = 6
	NotRunning      Code = 7
	RunningPromoted Code = 8
	FailedPromoted  Code = 9
	Degraded        Code = 190 // running, but likely to fail
)

var codeNames = map[Code]string{
	Success: "success", ErrGeneric: "generic error", ErrArgs: "invalid parameter", Unimplemented: "not implemented", ErrPerm: "insufficient privileges",
	ErrInstalled: "not installed", ErrConfigured: "not configured", NotRunning: "not running", RunningPromoted: "running in the promoted role",
	FailedPromoted: "failed in the promoted role", Degraded: "degraded", Degraded + 1: "degraded in the promoted role",
}

func (c Code) String() string {
	return fmt.Sprintf("%d (%s)", int(c), cmp.Or(codeNames[c], "not an OCF exit code"))
}

// Recovery says where it makes sense to try again after an error.
type Recovery int

const (
	Soft  Recovery = iota // on the same node
	Hard                  // only on another node
	Fatal                 // nowhere, until the configuration is fixed
)

// Recovery classifies an error code.
func (c Code) Recovery() Recovery {
	switch c {
	case ErrArgs, Unimplemented, ErrPerm, ErrInstalled:
		return Hard
	case ErrConfigured:
		return Fatal
	}
	return Soft
}

// Root is the directory that contains resource.d: OCF_ROOT in the environment of this program, or /usr/lib/ocf.
func Root() string { return cmp.Or(os.Getenv("OCF_ROOT"), "/usr/lib/ocf") }

// Find returns the path of an installed agent, given as provider:name.
func Find(agent string) (string, error) {
	provider, name, _ := strings.Cut(agent, ":")
	for _, part := range []string{provider, name} {
		if part == "" || part[0] == '.' || strings.Contains(part, "/") {
			return "", fmt.Errorf("%q is not a valid agent name; write provider:name, such as heartbeat:apache", agent)
		}
	}
	path := filepath.Join(Root(), "resource.d", provider, name)
	info, err := os.Stat(path)
	switch {
	case os.IsNotExist(err):
		return "", fmt.Errorf("%s: %w", path, fs.ErrNotExist)
	case err != nil:
		return "", err
	case !info.Mode().IsRegular() || info.Mode()&0o111 == 0:
		return "", fmt.Errorf("%s is not an executable file", path)
	}
	return path, nil
}

// Installed returns the sorted names of all installed agents.
func Installed() []string {
	var out []string
	dir := filepath.Join(Root(), "resource.d")
	providers, _ := os.ReadDir(dir)
	for _, provider := range providers {
		files, _ := os.ReadDir(filepath.Join(dir, provider.Name()))
		for _, f := range files {
			agent := provider.Name() + ":" + f.Name()
			if _, err := Find(agent); err == nil {
				out = append(out, agent)
			}
		}
	}
	return out
}

// Resource is an agent with its parameters.
type Resource struct {
	Agent    string // provider:name
	Instance string // OCF_RESOURCE_INSTANCE, from which agents derive the names of their state files
	Params   map[string]string
}

// Of returns the resource of a process that has an agent.
func Of(service string, p *cluster.ProcessSpec) Resource {
	return Resource{Agent: p.OCF, Instance: service + "." + p.Name, Params: p.Params}
}

// OfCheck returns the resource of an ocf check. A check without params monitors the resource of a process with the same agent: the one with the
// check's name, or else the first.
func OfCheck(sv *cluster.ServiceSpec, k *cluster.CheckSpec) Resource {
	name, _, _ := strings.Cut(k.Name, ".") // a manual run has a suffix
	if len(k.Params) == 0 {
		if p := sv.Process(name); p != nil && p.OCF == k.Target {
			return Of(sv.Name, p)
		}
		if i := slices.IndexFunc(sv.Processes, func(p cluster.ProcessSpec) bool { return p.OCF == k.Target }); i >= 0 {
			return Of(sv.Name, &sv.Processes[i])
		}
	}
	return Resource{Agent: k.Target, Instance: sv.Name + "." + name, Params: k.Params}
}

// env is the complete environment of an action.
func (r Resource) env(c *Call) []string {
	provider, name, _ := strings.Cut(r.Agent, ":")
	env := append(launch.BaseEnv("", ""), c.Env...)
	for _, key := range slices.Sorted(maps.Keys(r.Params)) {
		env = append(env, "OCF_RESKEY_"+key+"="+r.Params[key])
	}
	if c.Action == Monitor || c.Action == ValidateAll {
		env = append(env, "OCF_CHECK_LEVEL="+strconv.Itoa(c.Depth))
	}
	return append(env,
		"OCF_ROOT="+Root(),
		"OCF_RA_VERSION_MAJOR=1",
		"OCF_RA_VERSION_MINOR=1",
		"OCF_RESOURCE_INSTANCE="+cmp.Or(r.Instance, name),
		"OCF_RESOURCE_PROVIDER="+provider,
		"OCF_RESOURCE_TYPE="+name,
		"OCF_EXIT_REASON_PREFIX="+reasonPrefix,
		"OCF_RESKEY_CRM_meta_name="+c.Action,
		"OCF_RESKEY_CRM_meta_timeout="+strconv.FormatInt(c.Timeout.Milliseconds(), 10),
		"OCF_RESKEY_CRM_meta_interval="+strconv.FormatInt(c.Interval.Milliseconds(), 10),
		"OCF_RESKEY_CRM_meta_globally_unique=false",
		"HA_LOGFACILITY=none", // the shell functions then log to stderr instead of syslog
	)
}
