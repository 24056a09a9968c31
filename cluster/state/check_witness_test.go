package state

import (
	"go/ast"
	"go/parser"
	"go/token"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/cluster/ticket"
)

// Every command and every ticket operation must be on one of these lists.
var (
	witnessCommands = strings.Fields("Join Event Decision Nop Grant Bump Degrade InSync Remount Sticky Confirm Settle Vacate Partition Fence")
	// MemberSet, Desired and Ticket have exceptions, which are tested below.
	nodeCommands = strings.Fields(`Init MemberAdd MemberSet MemberRemove TokenCreate SpecApply Desired Pin AckAlarm Force Level
		CheckPause Approval KeyChange OperatorSet GuestSet Avoid Appointment Ticket ArbiterSet Fork Job Rewind`)

	witnessTicketOps = strings.Fields("TakeBack Abandon Disarm")
	nodeTicketOps    = strings.Fields(`Nothing Hear HearHolder Acknowledge SiteAcked SiteLacks ArbiterAcked Inherit
		Vouch Give Release Seize Declare Outbid Bind Arm SetArbiter Retire`)
)

func checkListed(t *testing.T, name string, c *Command, allowed, refused []string) {
	t.Helper()
	want := slices.Contains(allowed, name)
	if want == slices.Contains(refused, name) {
		t.Errorf("%s must be on exactly one list of this test: decide whether a witness may propose it", name)
	} else if err := FromWitness(c, "w"); (err == nil) != want {
		t.Errorf("%s from a witness: error %v, want allowed = %v", name, err, want)
	}
}

func TestEveryCommandIsAllowedOrRefusedFromAWitness(t *testing.T) {
	for _, f := range reflect.VisibleFields(reflect.TypeFor[Command]()) {
		if f.Type.Kind() != reflect.Pointer {
			continue
		}
		// An allowed command in the same message must not carry a refused one along.
		for _, c := range []*Command{{Who: "policy"}, {Who: "policy", Event: &Event{}, Grant: &Grant{}}} {
			reflect.ValueOf(c).Elem().FieldByIndex(f.Index).Set(reflect.New(f.Type.Elem()))
			checkListed(t, f.Name, c, witnessCommands, nodeCommands)
		}
	}
}

func TestEveryTicketOperationIsAllowedOrRefusedFromAWitness(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "../ticket/command.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	var names []string // in the order of their values
	for _, d := range file.Decls {
		if g, ok := d.(*ast.GenDecl); ok && g.Tok == token.CONST && g.Specs[0].(*ast.ValueSpec).Names[0].Name == "Nothing" {
			for _, s := range g.Specs {
				names = append(names, s.(*ast.ValueSpec).Names[0].Name)
			}
		}
	}
	if slices.Index(names, "Retire") != int(ticket.Retire) {
		t.Fatalf("the constants of ticket.Op were not found: %q", names)
	}
	for op, name := range names {
		c := &Command{Who: "policy", Ticket: &Ticket{Command: ticket.Command{Op: ticket.Op(op)}}}
		checkListed(t, name, c, witnessTicketOps, nodeTicketOps)
	}
}

func TestAWitnessForwardsOnlyAutomaticChangesOfAService(t *testing.T) {
	for _, who := range []string{"policy", "root"} {
		for _, want := range strings.Fields("run stop restart pause resume hold clear") {
			allowed := who == "policy" && (want == "hold" || want == "stop")
			if err := FromWitness(&Command{Who: who, Desired: &Desired{Service: "db", Want: want}}, "w"); (err == nil) != allowed {
				t.Errorf("%s by %s: error %v, want allowed = %v", want, who, err, allowed)
			}
		}
	}
}

func TestAWitnessCertificateAllowsNoSecondCommand(t *testing.T) {
	c := &Command{MemberSet: &MemberSet{Name: "w", Serial: "1", CertEnd: 9}}
	decoded, err := Decode(c.Encode())
	if err != nil {
		t.Fatal(err)
	}
	if err := FromWitness(decoded, "w"); err != nil {
		t.Error(err)
	}
	decoded.Avoid = &Avoid{Service: "db", Node: "a"}
	if FromWitness(decoded, "w") == nil {
		t.Error("service avoid is accepted next to a certificate")
	}
}
