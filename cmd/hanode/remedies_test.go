package main

import (
	"context"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/hanode/hanode/failover/alarm"
	"github.com/hanode/hanode/internal/admin/cli"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

// requestRecorder is a fake daemon whose handlers a test can replace.
type requestRecorder struct {
	*apitest.Fake
	handlers api.Handlers
}

func (r requestRecorder) Handlers() api.Handlers { return r.handlers }

// roundTrip renders a request, and requires that ParseCommand and the real command line both arrive at it again.
func roundTrip[R, A any](t *testing.T, op api.Op[R, *A], requests ...R) {
	t.Helper()
	for _, request := range requests {
		c := op.Command(request).DryRun()
		if parsed, err := api.ParseCommand(c.Args()); err != nil || !reflect.DeepEqual(parsed, c) {
			t.Errorf("%s is parsed as %+v: %v", c, parsed.Request, err)
		}
		var sent R
		fake := apitest.New()
		daemon := requestRecorder{fake, fake.Handlers()}
		op.BindQuiet(daemon.handlers, func(_ context.Context, r R) (*A, error) {
			sent = r
			return nil, api.Errorf(api.CodeFailed, "recorded")
		})
		var output strings.Builder
		e := newWorld(t).env(strings.NewReader(""), &output, &output)
		e.dial = func(string) (api.Backend, func()) { return daemon, func() {} }
		cli.Execute(t.Context(), e.Env, commands(e), c.Args()[1:])
		if got := op.Command(sent); got.String() != c.String() {
			t.Errorf("%s sends %+v: %s", c, sent, &output)
		}
	}
}

func TestTheCommandLineOfARemedySendsItsRequest(t *testing.T) {
	off, discard := []string{"a", "w"}, api.Order{Discard: []string{"db"}}
	roundTrip(t, api.OpResume, api.PauseRequest{Service: "db"})
	for _, action := range []string{api.ActionStart, api.ActionClear, api.ActionAllow, api.ActionRestart} {
		roundTrip(t, api.OpService, api.ServiceRequest{Service: "db", Action: action})
	}
	roundTrip(t, api.OpService, api.ServiceRequest{Order: discard, Service: "db", Action: api.ActionClear})
	roundTrip(t, api.OpApprove, api.ApproveRequest{Service: "db", Yes: true})
	roundTrip(t, api.OpFailover, api.MoveRequest{Service: "db"})
	roundTrip(t, api.OpSwitchover, api.MoveRequest{Service: "db", To: "b"})
	roundTrip(t, api.OpForce, api.ForceRequest{Service: "db", To: "b", AcceptLoss: true, VerifiedOff: off})
	roundTrip(t, api.OpRecover, api.RecoverRequest{Keep: "b", VerifiedOff: off})
	roundTrip(t, api.OpFenceConfirm, api.FenceRequest{Node: "a"})
	for _, op := range []api.Op[api.MemberRequest, *api.Outcome]{api.OpDrain, api.OpUndrain, api.OpMemberRemove, api.OpMemberReplace} {
		roundTrip(t, op, api.MemberRequest{Name: "a"})
	}
	roundTrip(t, api.OpDrain, api.MemberRequest{Name: "a", AllowDown: true})
	roundTrip(t, api.OpSiteClaim, api.SiteMoveRequest{Service: "db", ConcededTerm: "2-abcd"})
	roundTrip(t, api.OpSiteSwitchover, api.SiteMoveRequest{Service: "db", To: "lyon", AcceptLoss: true})
	roundTrip(t, api.OpSiteFailover, api.SiteMoveRequest{Service: "db", VerifiedOff: off})
	roundTrip(t, api.OpSiteClaim, api.SiteMoveRequest{Service: "db", VerifiedOff: off})
	roundTrip(t, api.OpSiteRemove, api.SiteRequest{Site: "lyon", GoneForGood: true}, api.SiteRequest{Site: "lyon", Name: "x"})
	roundTrip(t, api.OpVolume, api.VolumeRequest{Order: discard, Action: api.VolumeResync, Service: "db", Node: "b"},
		api.VolumeRequest{Action: api.VolumeReplace, Service: "db", Node: "b"}, api.VolumeRequest{Action: api.VolumeDiscard, Service: "db", Volume: "data", Set: "S1"})
}

var (
	// printedRE matches a command in a message: its words, and then its arguments and flags up to the next ordinary word.
	printedRE     = regexp.MustCompile(`\bhanode( [a-z][a-z-]*){1,3}( ([A-Z][A-Z/]*\b|--[a-z-]+(=[\w,]+)?))*`)
	placeholderRE = regexp.MustCompile(`%(\[\d\])?[sdvq]|\{\w+\}`)
)

// textOf joins a concatenation, with X for each part that is not a literal.
func textOf(n ast.Node) string {
	switch n := n.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(n.Value)
		return placeholderRE.ReplaceAllString(text, "X")
	case *ast.BinaryExpr:
		if n.Op == token.ADD {
			return textOf(n.X) + textOf(n.Y)
		}
	}
	return "X"
}

// printedCommands maps the commands in the product's messages to their positions.
func printedCommands(t *testing.T) map[string]token.Position {
	all, fset := map[string]token.Position{}, token.NewFileSet()
	for _, top := range []string{"cluster", "cmd", "failover", "netid", "replication", "internal/admin", "internal/api", "internal/daemon"} {
		err := filepath.WalkDir("../../"+top, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
			for n := range ast.Preorder(file) {
				for _, line := range printedRE.FindAllString(textOf(n), -1) {
					all[line] = fset.Position(n.Pos())
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return all
}

func TestEveryPrintedCommandExists(t *testing.T) {
	e, seen := newWorld(t).env(strings.NewReader(""), io.Discard, io.Discard), 0
	for line, at := range printedCommands(t) {
		root := commands(e)
		cmd, rest, _ := root.Find(strings.Fields(line)[1:])
		switch {
		case cmd == root && !strings.Contains(line, " --"): // a sentence, as in "hanode retries automatically"
			continue
		case cmd.HasSubCommands() && len(rest) > 0 && rest[0] == "X": // the subcommand is a variable
			continue
		case line == "hanode rewind archive": // the header of a file
			continue
		}
		seen++
		if err := parseAsTyped(root, line, false); err != nil {
			t.Errorf("%s: %q: %v", at, line, err)
		}
	}
	if seen < 200 {
		t.Errorf("only %d commands were found", seen)
	}
}

// The alarm table cannot import package api, so its commands are templates.
func TestAlarmsListTheLeastHarmfulCommandFirst(t *testing.T) {
	for _, k := range alarm.All() {
		var harms []api.Harm
		for _, line := range printedRE.FindAllString(placeholderRE.ReplaceAllString(k.Remedy, "X"), -1) {
			if c, err := api.ParseCommand(strings.Fields(line)); err == nil {
				harms = append(harms, c.Harm())
			}
		}
		if !slices.IsSorted(harms) {
			t.Errorf("%s: %s", k.Code, k.Remedy)
		}
	}
}
