package lab

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/sandbox/lab/probe"
	"github.com/hanode/hanode/internal/test/tier"
)

// TestAShortStormLosesNothing is the quick form of `make storm`, with one of each family of faults.
func TestAShortStormLosesNothing(t *testing.T) {
	alongside(t)
	dir := programs(t)
	evidence, err := os.MkdirTemp("", "hanode-storm-") // outlives the test if something is in it
	must(t, err)
	defer os.Remove(evidence)
	var out bytes.Buffer
	r, err := Storm(t.Context(), Config{Self: testSelf(t), Hanode: filepath.Join(dir, "hanode"), Witness: filepath.Join(dir, "witness")},
		StormConfig{For: 50 * time.Second, Seed: 3, Calm: time.Second, Evidence: evidence,
			Only: []string{"node-dead", "daemon-killed", "application-killed", "volume-server-killed", "cut", "switchover", "service-restart"}}, &out)
	t.Logf("\n%s", out.String())
	must(t, err)
	if r.Verdict != "pass" {
		t.Errorf("%d violations", len(r.Findings))
	}
}

func TestAStepOfAStormDependsOnSeedAndNumberOnly(t *testing.T) {
	draw := func(seed uint64) string {
		var out strings.Builder
		for _, f := range stormFaults() {
			fmt.Fprint(&out, f.name)
			for _, b := range f.plan(&storm{}, rand.New(rand.NewPCG(seed, 5))) {
				fmt.Fprint(&out, " ", b.at)
			}
		}
		return out.String()
	}
	if one, again, two := draw(1), draw(1), draw(2); one != again || one == two {
		t.Error("the same seed makes another storm, or another seed the same one")
	}
}

// A shelf that forgets a file, brings one back or holds an old text is found out.
func TestPortersNoticeWhatTheShelfHasLost(t *testing.T) {
	dir := t.TempDir()
	ctx, end := context.WithCancel(t.Context())
	defer end()
	ln, err := net.Listen("tcp4", "127.0.0.1:0")
	must(t, err)
	at := ln.Addr().String()
	must(t, ln.Close())
	served := make(chan error, 1)
	go func() { served <- serveShelf(ctx, at, dir) }()
	p := &porters{target: at, file: filepath.Join(t.TempDir(), "porters"), lies: map[string]string{}, gone: map[string]bool{}}
	for end := time.Now().Add(tier.Hang); ; time.Sleep(10 * time.Millisecond) { // until it listens
		if _, err = askAll(at); err == nil {
			break
		} else if time.Now().After(end) {
			t.Fatal(err)
		}
	}
	for _, words := range []string{"put right text", "put changed text", "put lost text", "put old text", "move old gone", "drop gone"} {
		answer, err := onShelf(dir, strings.Fields(words))
		if must(t, err); string(answer) != "ok\n" {
			t.Fatalf("%s: %s", words, answer)
		}
	}
	p.lies["right"], p.lies["changed"], p.lies["lost"], p.gone["old"], p.gone["back"] = "text", "text", "text", true, true
	must(t, p.look())
	if b, err := os.ReadFile(p.file + ".found"); err == nil {
		t.Fatalf("nothing is wrong, and yet: %s", b)
	}
	p.gone["back"] = true
	must(t, os.WriteFile(filepath.Join(dir, "on-changed"), []byte("older"), 0o600))
	must(t, os.Remove(filepath.Join(dir, "on-lost")))
	must(t, os.WriteFile(filepath.Join(dir, "on-back"), []byte("text"), 0o600))
	must(t, p.look())
	b, err := os.ReadFile(p.file + ".found")
	must(t, err)
	for _, want := range []string{`changed should contain "text" but contains "older"`, `lost should contain "text" but contains ""`, "back was removed but has reappeared"} {
		if !strings.Contains(string(b), want) {
			t.Errorf("nobody says %q: %s", want, b)
		}
	}
	end()
	must(t, <-served)
}

func TestTheSilenceOfAServiceIsReadFromItsClients(t *testing.T) {
	p := &pulse{file: filepath.Join(t.TempDir(), "acked")}
	must(t, p.follow()) // nothing was written yet
	now := probe.Now()
	line := func(ago time.Duration) string { return fmt.Sprintf("e 1 %d\n", now.Add(-ago)) }
	must(t, os.WriteFile(p.file, []byte(line(900*time.Millisecond)+line(500*time.Millisecond)+"e 1 5"), 0o600))
	must(t, p.follow())
	if p.answers != 2 || p.far() != 400*time.Millisecond {
		t.Errorf("%d answers, silent for %v; want 2 and 400 ms", p.answers, p.far())
	}
	must(t, os.WriteFile(p.file, []byte(line(900*time.Millisecond)+line(500*time.Millisecond)+line(0)), 0o600))
	must(t, p.follow())
	if p.answers != 3 || p.silence != 500*time.Millisecond {
		t.Errorf("%d answers, silent for %v; want 3 and 500 ms", p.answers, p.silence)
	}
}

// A fenced volume returns errors. The file service must not report it to its clients as a directory without files.
func TestAnUnreadableShelfIsNotReportedAsEmpty(t *testing.T) {
	notADirectory := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(notADirectory, nil, 0o600))
	if answer, err := onShelf(notADirectory, []string{"all"}); err == nil {
		t.Errorf("got %q, want an error", answer)
	}
}
