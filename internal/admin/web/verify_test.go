package web

import (
	"context"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

// verifying is a cluster whose verification finds a failure with markup in its text.
type verifying struct {
	*apitest.Fake
	last atomic.Pointer[api.VerifyReport]
}

func (v *verifying) Handlers() api.Handlers {
	h := v.Fake.Handlers()
	api.OpVerify.BindQuiet(h, v.Verify)
	api.OpLastVerify.BindQuiet(h, v.LastVerify)
	return h
}

func (v *verifying) Verify(context.Context, api.VerifyRequest) (*api.VerifyReport, error) {
	v.last.Store(&api.VerifyReport{At: api.At(apitest.Epoch0), Cluster: "lab", Node: "a", Counts: api.VerifyCounts{Fail: 1}, Checks: []api.VerifyCheck{{ID: "user.x", State: api.VerifyFail,
		Findings: []api.VerifyFinding{{Check: "user.x", State: api.VerifyFail, Member: "b", Text: "<img src=x>", Remedy: "repair it"}}}}})
	return v.last.Load(), nil
}

func (v *verifying) LastVerify(context.Context, api.StatusQuery) (*api.VerifyReport, error) {
	if r := v.last.Load(); r != nil {
		return r, nil
	}
	return new(api.VerifyReport), nil
}

func TestOnlyAnOperatorRunsVerifyAndFindingsStayText(t *testing.T) {
	const page = "/c/lab/verify"
	cluster := &verifying{Fake: apitest.New()}
	reader, operator := run(t, Config{Clusters: oneCluster(cluster)}, "read"), run(t, Config{Clusters: oneCluster(cluster)}, "operate")
	if status, _ := answered(t, reader.request(t, http.MethodPost, page, "")); status != http.StatusForbidden {
		t.Errorf("a reader gets %d", status)
	}
	if _, body := operator.get(t, page); !strings.Contains(body, "has not been verified yet") {
		t.Errorf("before the first run: %s", body)
	}
	if status, body := answered(t, operator.request(t, http.MethodPost, page, "")); status != http.StatusSeeOther {
		t.Fatalf("an operator gets %d: %s", status, body)
	}
	for _, path := range []string{page, page + "?format=html"} {
		if _, body := operator.get(t, path); !strings.Contains(body, "1 check failed") || !strings.Contains(body, "&lt;img src=x&gt;") || !strings.Contains(body, "repair it") {
			t.Errorf("%s: %s", path, body)
		}
	}
}

// unverified is a cluster whose standby fails the checks before a move.
type unverified struct{ *apitest.Fake }

func (u unverified) Handlers() api.Handlers {
	h := u.Fake.Handlers()
	api.OpSwitchover.Bind(h, u.Switchover)
	return h
}

func (u unverified) Switchover(ctx context.Context, r api.MoveRequest, p api.Progress) (*api.Outcome, error) {
	if !r.SkipVerify {
		return nil, api.Refusal("switchover refused", "db would fail on b", "repair it")
	}
	return u.Fake.Switchover(ctx, r, p)
}

func TestARefusedMoveCanSkipTheChecksOfItsTarget(t *testing.T) {
	const dialog = "/c/lab/order?do=switchover&service=db"
	c := run(t, Config{Clusters: oneCluster(unverified{apitest.New()})}, "operate")
	if _, body := c.get(t, dialog); !strings.Contains(body, "db would fail on b") || !strings.Contains(body, "<option selected>run</option><option>skip</option>") {
		t.Errorf("the refusal offers no way to skip the checks: %s", body)
	}
	if _, body := c.get(t, dialog+"&checks=skip"); !strings.Contains(body, "hanode switchover db --skip-verify") || !strings.Contains(body, "<option selected>skip</option>") {
		t.Errorf("with the checks skipped: %s", body)
	}
}
