package verify

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/hanode/hanode/cluster"
)

const (
	userPrefix   = "user."
	exitSkipped  = 77 // as in Automake and Meson tests
	ignoreListID = "spec.ignore-list"
)

// IsUserCheck reports whether a check comes from a verify block.
func IsUserCheck(id string) bool { return strings.HasPrefix(id, userPrefix) }

// userChecks turns the verify blocks into rows of the table: user.NAME, and user.SERVICE.NAME.
func userChecks(sp *cluster.Spec) (out []Check) {
	for _, v := range sp.Verifies {
		out = append(out, userCheck(v.Name, v, eachNode, func(s *Subject) Fact[Exit] { return s.Node.User[v.Name] }))
	}
	for _, sv := range sp.Services {
		for _, v := range sv.Verifies {
			scope := eachDeployment.where(fmt.Sprintf("(%s, on = %q)", sv.Name, v.On), func(s *Subject) bool {
				return s.Service.Name == sv.Name && (s.unknown != "" || v.RunsOn(s.Here.Active))
			})
			out = append(out, userCheck(sv.Name+"."+v.Name, v, scope, func(s *Subject) Fact[Exit] { return s.Here.User[v.Name] }))
		}
	}
	return out
}

func userCheck(name string, v cluster.VerifySpec, scope Scope, of func(*Subject) Fact[Exit]) Check {
	c := Check{ID: userPrefix + name, Summary: "The command of verify block " + v.Name + " succeeds", Scope: scope, Remedy: cmp.Or(v.Remedy, "see verify block "+v.Name+" in hanode spec show")}
	if v.BeforeMove {
		c.Kind = Blocking
	}
	c.run = func(s *Subject) Result {
		exit := need(s, of(s))
		text := strings.TrimSuffix(fmt.Sprintf("%s exited with status %d: %s", v.Exec[0], exit.Code, exit.Output), ": ")
		if exit.Code == exitSkipped {
			return skip("%s", text)
		}
		return failIf(exit.Code != 0, "%s", text).onlyWarnIf(v.Severity == "warn")
	}
	return c
}

// ignoreListCheck is outside the table because it reads the table.
func ignoreListCheck(ids map[string]bool) Check {
	return Check{ignoreListID, "verify_ignore names only checks that exist", "correct the name; hanode verify --all lists the checks", Advisory, theCluster, func(s *Subject) Result {
		return each(s, s.Spec.VerifyIgnore, func(entry *string) Result {
			id, _, _ := strings.Cut(*entry, "@")
			return warnIf(!ids[id], "verify_ignore names %q, which is not a check", id)
		})
	}}
}
