package preflight

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/spec"
	"github.com/hanode/hanode/failover/supervise/launch"
)

// The test binary is its own exec step.
func init() {
	if len(os.Args) > 1 && os.Args[1] == launch.Subcommand {
		fmt.Fprintln(os.Stderr, launch.Child(os.Args[2:]))
		os.Exit(127)
	}
}

func serviceWith(t *testing.T, blocks string) *cluster.Spec {
	t.Helper()
	s, ds := spec.Parse("new.hcl", []byte("service \"web\" {\n  nodes = [\"a\", \"b\"]\n"+blocks+"\n}\n"))
	if len(ds) > 0 {
		t.Fatal(ds)
	}
	return s
}

func TestApplyValidatesAgents(t *testing.T) {
	const agent = `[ $1 = validate-all ] && { echo ocf-exit-reason:no config >&2; exit $OCF_RESKEY_code; }
echo '<resource-agent><parameters><parameter name="code"/></parameters><actions>
<action name="start"/><action name="stop" timeout="30"/><action name="monitor"/><action name="validate-all"/></actions></resource-agent>'`
	const volume = "volume \"v\" {\n path = \"/srv/v\"\n}\n"
	for _, c := range []struct{ script, before, keys, problem, warning string }{
		{agent, "", `params = { code = "0" }`, "", ""},
		{agent, "", `params = { code = "3" }`, "", ""},
		{agent, "", `params = { cdoe = "0" }`, "test:x has no parameter cdoe", ""},
		{agent, "", `params = { code = "5" }`, "test:x validate-all returned 5 (not installed): no config", ""},
		{agent, volume, `params = { code = "5" }`, "", "no config"},
		{agent, "", "params = { code = \"0\" }\nstop_timeout = \"5s\"", "", "advises at least 30s"},
		{strings.Replace(agent, `<action name="start"/>`, "", 1), "", "", "does not list the start action", ""},
		{"[ $1 = validate-all ] && kill -9 $$\n" + agent, "", "", "", "the parameters were not validated"},
		{"echo '<resource'", "", "", "test:x has invalid metadata", ""},
		{"crm_mon -1", "", "", "cannot run test:x: it calls Pacemaker's crm_mon", ""},
		{agent + "\n[ -z \"$x\" ] || runuser - app", "", `params = { code = "0" }`, "calls runuser", ""},
	} {
		root := t.TempDir()
		t.Setenv("OCF_ROOT", root)
		if err := errors.Join(os.MkdirAll(root+"/resource.d/test", 0o755), os.WriteFile(root+"/resource.d/test/x", []byte("#!/bin/sh\n"+c.script+"\n"), 0o755)); err != nil {
			t.Fatal(err)
		}
		s := serviceWith(t, c.before+"process \"p\" {\nocf = \"test:x\"\neffect = \"processes\"\n"+c.keys+"\n}")
		untracked := func() error { return errors.New("no BPF") }
		r := validateAgents(t.Context(), s, nil, "a", untracked, nil)
		if (len(r.problems) == 0) != (c.problem == "") || !strings.Contains(fmt.Sprint(r.problems), c.problem) ||
			(len(r.warnings) == 0) != (c.warning == "") || !strings.Contains(fmt.Sprint(r.warnings), c.warning) {
			t.Errorf("%s: %+v, want problem %q and warning %q", c.keys, r, c.problem, c.warning)
		}
		if r := validateAgents(t.Context(), s, s, "a", untracked, nil); r.problems != nil {
			t.Errorf("an unchanged agent blocks other changes: %+v", r)
		}
	}
}

func TestEveryAgentIsValidatedAlthoughOnlySomeRunAtOnce(t *testing.T) {
	root, blocks := t.TempDir(), ""
	t.Setenv("OCF_ROOT", root)
	must(t, os.MkdirAll(root+"/resource.d/test", 0o755))
	must(t, os.WriteFile(root+"/resource.d/test/x", []byte(`#!/bin/sh
[ $1 = validate-all ] && exit 6
echo '<resource-agent><actions><action name="monitor"/><action name="validate-all"/></actions></resource-agent>'`), 0o755))
	for i := range agentsAtOnce + 1 {
		blocks += fmt.Sprintf("check \"c%d\" { ocf = \"test:x\" }\n", i)
	}
	r := validateAgents(t.Context(), serviceWith(t, blocks), nil, "a", func() error { return nil }, nil)
	if len(r.problems)+len(r.warnings) != agentsAtOnce+1 { // an agent that times out causes a warning
		t.Errorf("%+v", r)
	}
}

func TestOnlyNewChecksOnAWitnessAreRefused(t *testing.T) {
	s := serviceWith(t, "check \"port\" {\ntcp = \"10.0.0.50:80\"\nfrom = [\"active\", \"witness\"]\n}")
	if len(NewWitnessChecks(s, nil)) != 1 || len(NewWitnessChecks(s, serviceWith(t, ""))) != 1 || NewWitnessChecks(s, s) != nil {
		t.Error("want a refusal unless the spec in force has the check")
	}
}

func TestARestrictedPlanRunsNoAgentWithNewParameters(t *testing.T) {
	with := func(block, httpd string) *cluster.Spec {
		return serviceWith(t, block+" \"p\" {\nocf = \"heartbeat:apache\"\nparams = { httpd = \""+httpd+"\" }\n}")
	}
	for _, block := range []string{"process", "check"} {
		next := with(block, "/tmp/mine")
		for now, validated := range map[*cluster.Spec]bool{new(cluster.Spec): false, with(block, "/usr/sbin/apache2"): false, next: true} {
			if kept, warnings := WithoutNewAgents(next, now, []string{"web"}); (len(kept) == 1) != validated || (len(warnings) == 0) != validated {
				t.Errorf("%s after %+v: validates %v, warns %v", block, now.Services, kept, warnings)
			}
		}
	}
}

func TestApplyRefusesADataSourceNameAtWhichTheDriverPanics(t *testing.T) {
	s := serviceWith(t, "check \"sql\" {\nmysql = \"u@tcp(127.0.0.1:3306)/?strict=true\"\n}")
	if r := validateAgents(t.Context(), s, nil, "a", nil, nil); !strings.Contains(fmt.Sprint(r.problems), "strict") {
		t.Errorf("%+v", r)
	}
}
