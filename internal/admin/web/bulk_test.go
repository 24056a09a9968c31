package web

import (
	"context"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
	"github.com/hanode/hanode/internal/test/tier"
)

// submit posts a form, and returns the address of the action that it has started.
func (c *console) submit(t *testing.T, path, form string) string {
	t.Helper()
	resp, err := plainly.Do(c.request(t, http.MethodPost, path, form))
	if err != nil {
		t.Fatal(err)
	}
	if resp.Body.Close(); resp.StatusCode != http.StatusSeeOther {
		t.Fatalf("%s %s: %s", path, form, resp.Status)
	}
	return resp.Header.Get("Location")
}

// await polls a page until it passes.
func (c *console) await(t *testing.T, path string, passes func(string) bool) string {
	t.Helper()
	for end := time.Now().Add(tier.Hang); ; time.Sleep(5 * time.Millisecond) {
		if _, page := c.get(t, path); passes(page) {
			return page
		} else if time.Now().After(end) {
			t.Fatalf("%s is still: %s", path, page)
		}
	}
}

func hasEnded(page string) bool { return !strings.Contains(page, "data-running") }

// finish runs an action and returns its last page.
func (c *console) finish(t *testing.T, path, form string) string {
	t.Helper()
	return c.await(t, c.submit(t, path, form), hasEnded)
}

// planned returns the dialog of a bulk action, and the form that it would submit.
func (c *console) planned(t *testing.T, query string) (dialog, form string) {
	t.Helper()
	_, dialog = answered(t, c.request(t, http.MethodPost, "/c/lab/bulk/plan", query))
	fields := url.Values{}
	for _, m := range regexp.MustCompile(`name="(do|item)" value="([^"]*)"`).FindAllStringSubmatch(dialog, -1) {
		fields.Add(m[1], m[2])
	}
	return dialog, fields.Encode()
}

func TestABulkActionLeavesOutWhatDoesNotFitOrHasChanged(t *testing.T) {
	st := fleet(30)
	st.Services[1].State, st.Services[1].Active = api.StateStopped, ""
	st.Services[2].InSync = []string{nodeOne}
	f := fakeWith(st)
	c := run(t, Config{Clusters: oneCluster(f)}, "operate")
	dialog, form := c.planned(t, "do=switchover&all=yes")
	contains(t, "the dialog", dialog, "Switch over 28 services", "<b>web2:</b> the action does not apply", "312 MiB behind", "to "+nodeTwo, "19 more")
	if len(f.Orders) > 0 {
		t.Fatalf("the plan executed %q", f.Orders)
	}
	if _, err := f.Switchover(t.Context(), api.MoveRequest{Service: "web5"}, nil); err != nil { // another operator is faster
		t.Fatal(err)
	}
	contains(t, "the result", c.finish(t, "/c/lab/bulk", form), "Done for 27 of 28 services. Skipped 1 that had changed", "banner warn")
	f.Do(func(s *api.Status) {
		for i, sv := range s.Services {
			if moved := sv.Active == nodeTwo; moved != (i != 1 && i != 2) {
				t.Errorf("%s is active on %q", sv.Name, sv.Active)
			}
		}
	})
}

func TestABulkActionStopsAtTheFirstFailure(t *testing.T) {
	st := fleet(30)
	st.Services[19].InSync = []string{nodeOne}
	f := fakeWith(st)
	c := run(t, Config{Clusters: oneCluster(f)}, "operate")
	_, form := c.planned(t, "do=switchover&all=yes")
	contains(t, "the result", c.finish(t, "/c/lab/bulk", form), "Done for 19 of 30 services. Stopped at web20", "312 MiB behind")
	if len(f.Orders) != 19 {
		t.Errorf("executed %q", f.Orders)
	}
}

func TestTheRestOfABulkActionCanBeCanceled(t *testing.T) {
	f := fakeWith(fleet(5))
	c := run(t, Config{Clusters: oneCluster(f)}, "operate")
	_, form := c.planned(t, "do=switchover&service=web1&service=web2&service=web3")
	hang := make(chan struct{})
	f.Do(func(*api.Status) { f.Hang = hang })
	page := c.submit(t, "/c/lab/bulk", form)
	c.submit(t, page+"/cancel", "")
	close(hang)
	contains(t, "the result", c.await(t, page, hasEnded), "of 3 services. The rest was canceled.")
	if len(f.Orders) > 1 {
		t.Errorf("executed %q", f.Orders)
	}
}

func TestBulkActionsNeedTheRoleAndExcludeTheDangerousOnes(t *testing.T) {
	f := fakeWith(fleet(3))
	for role, do := range map[string]string{"read": "stop", "admin": "force"} {
		c := run(t, Config{Clusters: oneCluster(f)}, role)
		if status, _ := answered(t, c.request(t, http.MethodPost, "/c/lab/bulk", "item=7+web1+&do="+do)); status < 400 || len(f.Orders) > 0 {
			t.Errorf("%s as %s: %d, executed %q", do, role, status, f.Orders)
		}
	}
}

// risky is a daemon whose plan for a switchover of web20 puts data at risk.
type risky struct{ *apitest.Fake }

func (d risky) Handlers() api.Handlers {
	h := d.Fake.Handlers()
	api.OpSwitchover.Bind(h, d.Switchover)
	return h
}

func (d risky) Switchover(ctx context.Context, r api.MoveRequest, p api.Progress) (*api.Outcome, error) {
	out, err := d.Fake.Switchover(ctx, r, p)
	if err == nil && r.Plan && r.Service == "web20" {
		out.Plan.Risk = api.Risk{Unknown: true}
	}
	return out, err
}

func TestABulkActionStopsAtARiskThatItsDialogDidNotShow(t *testing.T) {
	f := fakeWith(fleet(30))
	clusters := oneCluster(f)
	clusters[0].As = func(string, string) api.Backend { return risky{f} }
	c := run(t, Config{Clusters: clusters}, "operate")
	_, form := c.planned(t, "do=switchover&all=yes")
	contains(t, "the result", c.finish(t, "/c/lab/bulk", form), "Done for 19 of 30 services. Stopped at web20: data may be at risk")
}
