package ocf

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/internal/base/lazyregexp"
)

// Finding is something that is wrong with a resource.
type Finding struct {
	What, Remedy string
	Warning      bool // the resource can run anyway
}

var (
	// Several standard agents declare times such as "20s" as integers.
	integerRE = lazyregexp.New(`^[-+]?[0-9]+(ms|s|m|h)?$`)
	// The shell functions read these for every agent.
	commonParams = []string{"trace_ra", "trace_file", "trace_dir"}
)

// CheckParams compares the parameters of a resource with the metadata. It never quotes a value, which may be a password.
func (m *Metadata) CheckParams(r Resource) (out []Finding) {
	show := "hanode agent show " + r.Agent + " lists the parameters"
	for _, name := range slices.Sorted(maps.Keys(r.Params)) {
		i := slices.IndexFunc(m.Parameters, func(p Parameter) bool { return p.Name == name })
		if i < 0 {
			if !slices.Contains(commonParams, name) {
				out = append(out, Finding{What: fmt.Sprintf("%s has no parameter %s", r.Agent, name), Remedy: "correct or remove it; " + show})
			}
			continue
		}
		if want := m.Parameters[i].expects(r.Params[name]); want != "" {
			f := Finding{What: fmt.Sprintf("parameter %s of %s must be %s", name, r.Agent, want), Remedy: "correct the value"}
			if m.Parameters[i].Type == "boolean" { // Filesystem declares force_unmount as one, and also accepts "safe"
				f = Finding{What: fmt.Sprintf("parameter %s of %s is declared as %s", name, r.Agent, want), Remedy: "check that the agent supports this value", Warning: true}
			}
			out = append(out, f)
		}
		if m.Parameters[i].Deprecated {
			out = append(out, Finding{What: fmt.Sprintf("parameter %s of %s is deprecated", name, r.Agent), Remedy: show, Warning: true})
		}
	}
	for _, p := range m.Parameters {
		if p.Required && !p.Deprecated && p.Default == "" && r.Params[p.Name] == "" {
			out = append(out, Finding{What: fmt.Sprintf("%s requires the parameter %s", r.Agent, p.Name), Remedy: "add it to params; " + show})
		}
	}
	return out
}

// expects describes the valid values if value is not one of them.
func (p *Parameter) expects(value string) string {
	switch {
	case value == "" || value == p.Default:
	case p.Type == "integer" && !integerRE.MatchString(value):
		return "an integer"
	case p.Type == "boolean" && !cluster.AgentTrue(value) && !slices.Contains([]string{"no", "false", "0", "off"}, strings.ToLower(value)):
		return "true or false"
	case p.Type == "select" && len(p.Options) > 0 && !slices.Contains(p.Options, value):
		return "one of " + strings.Join(p.Options, ", ")
	}
	return ""
}

// Calls names programs that an agent's script mentions outside comments. Each field is empty if there is none.
type Calls struct {
	Pacemaker string // one of Pacemaker's tools
	Systemd   string // a command that has systemd start something
	Login     string // a command that may open a login session, which moves processes to another cgroup
}

var (
	pacemakerRE = lazyregexp.New(`\b(crm_(attribute|failcount|master|mon|node|resource|simulate|ticket)|attrd_updater|cibadmin|stonith_admin|ocf_promotion_score)\b`)
	systemdRE   = lazyregexp.New(`\b(systemctl( +-[-a-z]+)* +(start|restart|reload-or-restart)|systemd-run)\b`)
	loginRE     = lazyregexp.New(`(?m)(?:^|[\s=/"'` + "`" + `(])(su|runuser)(?:\s|"|$)`)
	libraryRE   = lazyregexp.New(`OCF_FUNCTIONS_DIR\}?/([-a-z0-9_]+\.sh)`)
	proseRE     = lazyregexp.New(`(?m)^\s*#.*$|(?s:<longdesc.*?</longdesc>)`)
)

// Scan reads an agent and the libraries that it names. It does not run anything, and it cannot see through variables.
func Scan(agent string) Calls {
	path, err := Find(agent)
	if err != nil {
		return Calls{}
	}
	code := readCode(path)
	libraries := map[string]bool{}
	for _, m := range libraryRE.FindAllStringSubmatch(code, 16) {
		libraries[m[1]] = true
	}
	for _, name := range slices.Sorted(maps.Keys(libraries)) {
		code += readCode(filepath.Join(Root(), "lib", "heartbeat", name))
	}
	c := Calls{Pacemaker: pacemakerRE.FindString(code), Systemd: systemdRE.FindString(code)}
	if m := loginRE.FindStringSubmatch(code); m != nil {
		c.Login = m[1]
	}
	return c
}

func readCode(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, 1<<20))
	return proseRE.ReplaceAllString(string(text), "") + "\n"
}

// Classify is cluster.ClassifyAgent for an installed agent. One that is not in the table is refused if its script calls Pacemaker's tools, or
// starts units and allowUnfenced is false.
func Classify(agent string, params map[string]string, allowUnfenced bool) cluster.AgentClass {
	c := cluster.ClassifyAgent(agent, params)
	if c.Known {
		return c
	}
	switch calls := Scan(agent); {
	case calls.Pacemaker != "":
		c.Refused, c.Instead = "it calls Pacemaker's "+calls.Pacemaker, "remove these calls from the agent, or use start instead of ocf"
	case calls.Systemd != "" && !allowUnfenced:
		c.Refused, c.Instead = "it calls "+calls.Systemd+", which starts processes outside the service's cgroup", "use systemd instead of ocf"
	}
	return c
}
