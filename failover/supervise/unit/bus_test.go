package unit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
)

func errorOf[T any](_ T, err error) error { return err }

// within returns a context that ends after d.
func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestUnitsNeedSystemdAndRoot(t *testing.T) {
	newPeer(t)
	seen.Store(false)
	replace(t, &socket, t.TempDir()+"/private")
	for _, err := range []error{
		Exists(claim.Unit), errorOf(Look(t.Context(), claim.Unit)), errorOf(Take(t.Context(), claim, generous)),
	} {
		wantError(t, err, "not booted with systemd")
	}
	must(t, tell(t))
	must(t, os.WriteFile(socket, nil, 0o600))
	if os.Geteuid() != 0 {
		wantError(t, Usable(), "must run as root")
		return
	}
	t.Run("another user", func(t *testing.T) {
		if replace(t, &socket, "/"); syscall.Seteuid(4242) != nil {
			t.Skip("needs root outside a user namespace")
		}
		defer syscall.Seteuid(0)
		wantError(t, Usable(), "must run as root")
	})
	must(t, Usable())
	must(t, os.Remove(socket)) // as during a daemon-reexec
	must(t, Usable())
}

func TestEachRefusedRequestFailsItsOperation(t *testing.T) {
	for name, c := range map[string]struct {
		run       func(context.Context, *peer, *Unit) error
		tolerated []int // requests, counted from 1
	}{
		"exists": {run: func(context.Context, *peer, *Unit) error { return Exists(claim.Unit) }},
		"take":   {run: func(ctx context.Context, _ *peer, _ *Unit) error { return errorOf(Take(ctx, claim, generous)) }},
		"stop":   {run: func(ctx context.Context, _ *peer, u *Unit) error { return u.Stop(ctx) }},
		"start after an eviction": {
			run:       func(_ context.Context, p *peer, u *Unit) error { p.do(p.stray); return u.Start() },
			tolerated: []int{3, 4}, // a kill follows the stop job
		},
	} {
		simulate(t, func(t *testing.T, p *peer, u *Unit) {
			must(t, c.run(t.Context(), p, u))
			for n := p.count(""); n > 0; n-- {
				p.do(func() {
					p.requests, p.onRequest = nil, func(method string) {
						if p.refuse = ""; len(p.requests) == n {
							p.refuse = method
						}
					}
				})
				err := c.run(t.Context(), p, u)
				if slices.Contains(c.tolerated, n) {
					must(t, err)
				} else if !strings.Contains(fmt.Sprint(err), refused) {
					t.Errorf("%s: request %d was refused, and the result is %v", name, n, err)
				}
			}
		})
	}
}

func TestAConnectionThatFailsOrIsReplacedIsReleased(t *testing.T) {
	simulate(t, func(t *testing.T, p *peer, _ *Unit) {
		attempts, working := make(chan context.Context, 100), connect
		look := func(dial func(context.Context) (*dbus.Conn, error)) error {
			p.do(p.reexec)
			synctest.Wait()
			connect = func(ctx context.Context) (*dbus.Conn, error) { attempts <- ctx; return dial(ctx) }
			return errorOf(Look(t.Context(), claim.Unit))
		}
		must(t, look(working))
		wantError(t, look(func(context.Context) (*dbus.Conn, error) { return nil, syscall.ECONNREFUSED }),
			"not responding: connection refused")
		wantError(t, look(func(ctx context.Context) (*dbus.Conn, error) {
			if _, err := Look(within(t, time.Second), claim.Unit); !errors.Is(err, ErrNoAnswer) {
				t.Errorf("a second caller got %v", err)
			}
			<-ctx.Done()
			return nil, ctx.Err()
		}), "not responding: context deadline exceeded")
		must(t, look(working))
		for len(attempts) > 1 {
			if (<-attempts).Err() == nil {
				t.Error("an old connection is still open")
			}
		}
	})
}

func TestSystemdMustSupportExecCondition(t *testing.T) {
	simulate(t, func(t *testing.T, p *peer, _ *Unit) {
		for text, want := range map[string]int{"243": 243, "v255.4-1ubuntu8": 255, "devel": 0} {
			p.set("systemd1", props{"Version": text})
			if got, err := Version(t.Context()); got != want || err != nil {
				t.Errorf("%s: got %d, %v", text, got, err)
			}
			p.take(generous)
		}
		p.set("systemd1", props{"Version": "242"})
		wantError(t, errorOf(Take(t.Context(), claim, generous)), "systemd 242 is too old")
		if got := fmt.Sprint(Obstacles(claim.Unit)); !strings.Contains(got, "too old") {
			t.Errorf("the obstacles are %s", got)
		}
		p.do(func() { p.ignore = "Get" })
		wantError(t, errorOf(Version(t.Context())), "not responding")
	})
}
