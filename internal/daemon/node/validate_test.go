package node

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestAnAddressGoesToAnotherServiceOnlyWhenItsOwnerIsStopped(t *testing.T) {
	tr, _ := newAlone(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Timeout(40*time.Second))
	defer cancel()
	const vip = "  vip \"10.9.0.8/24\" {\n    interface = \"lo\"\n  }\n"
	spec := func(web, db string) string {
		return "service \"web\" {\n  nodes = [\"a\"]\n" + web + "}\n\nservice \"db\" {\n  nodes = [\"a\"]\n" + db + "}\n"
	}
	tr.apply(ctx, spec(vip, ""))
	eventually(t, "web is active", func() bool {
		st, err := tr.a.operator.Status(ctx, api.StatusQuery{Local: true})
		return err == nil && st.Service("web") != nil && st.Service("web").State == api.StateActive
	})
	apply := func(text string) error {
		_, err := tr.a.operator.Specs.Apply(ctx, api.ApplyRequest{Order: orderOf("test"), File: "ha.hcl", Text: text}, nil)
		return err
	}
	if err := apply(spec("", vip)); err == nil || !strings.Contains(api.AsError(err).Do, "hanode service stop web ; hanode apply ha.hcl ; hanode service start web") {
		t.Fatalf("the address of a service that is served: %v", err)
	}
	if err := apply(spec("", "")); err != nil { // it may be given up
		t.Fatal(err)
	}
	if err := apply(spec(vip, "")); err != nil {
		t.Fatal(err)
	}
	if _, err := tr.a.operator.Services.Service(ctx, api.ServiceRequest{Order: orderOf("test"), Service: "web", Action: api.ActionStop}, nil); err != nil {
		t.Fatalf("just after its spec has changed: %v", err)
	}
	if err := apply(spec("", vip)); err != nil {
		t.Errorf("its owner is stopped: %v", err)
	}
}
