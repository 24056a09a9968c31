// The post-quantum key exchange would take a large part of each test's CPU time.
//go:debug tlsmlkem=0

package operations

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

// A row tests one operation or action. The runner makes all calls, on node a.
type row struct {
	given    steps     // creates the cluster
	request  any       // or a func(*env) any that returns it
	refusals []refusal // in addition to the caller without the role, whom the runner always tries
	plan     want
	success  want
	noQuorum want // when all other members of the site are dead

	// effect must be false until the operation is called, and true when it has returned.
	// Without it, the operation must change nothing.
	effect func(*env) bool
	then   step // further checks after the success
}

type refusal struct {
	request any
	want    want
}

// rows has the keys "OPERATION" or, if there is a choice of actions, "OPERATION:ACTION".
func rows() map[string]row {
	all := map[string]row{}
	for _, part := range []map[string]row{inspectionRows, serviceRows, memberRows, upkeepRows, volumeRows, rewindRows, siteRows} {
		maps.Copy(all, part)
	}
	return all
}

func eachOperation(yield func(key string, op *api.Operation) bool) {
	for _, op := range api.Operations() {
		if len(op.Actions) <= 1 && !yield(op.Name, op) {
			return
		}
		for _, a := range op.Actions {
			if len(op.Actions) > 1 && !yield(op.Name+":"+a.Name, op) {
				return
			}
		}
	}
}

// isCommand reports whether the operation takes an api.Order.
func isCommand(op *api.Operation) bool {
	_, ok := reflect.New(op.Request).Interface().(interface{ Set(api.Order) })
	return ok && op.Method() == http.MethodPost
}

func TestEveryOperationHasARow(t *testing.T) {
	all := rows()
	for key, op := range eachOperation {
		r := all[key]
		delete(all, key)
		for what, missing := range map[string]bool{
			"its plan":    isCommand(op) && !op.NoPlan && (len(r.plan) == 0 || r.plan.isError()),
			"its success": len(r.success) == 0 || r.success.isError(),
			"a refusal": isCommand(op) && len(r.refusals) == 0 ||
				slices.ContainsFunc(r.refusals, func(r refusal) bool { return !r.want.isError() }),
			"a lost quorum": len(r.noQuorum) == 0,
		} {
			if missing {
				t.Errorf("%q has no test for %s: see the type row", key, what)
			}
		}
	}
	for key := range all {
		t.Errorf("the row %q belongs to no operation", key)
	}
}

func TestOperations(t *testing.T) {
	all := rows()
	for key, op := range eachOperation {
		r, ok := all[key]
		if !ok {
			continue
		}
		_, action, _ := strings.Cut(key, ":")
		c := rowRunner{r, op, action}
		t.Run(key, func(t *testing.T) {
			if r.effect == nil { // the cluster is unchanged, so it can be used again
				scenario(t, r.given, c.withQuorum, c.withoutQuorum)
				return
			}
			t.Run("quorum", func(t *testing.T) { scenario(t, r.given, c.withQuorum) })
			t.Run("no quorum", func(t *testing.T) { scenario(t, r.given, c.withoutQuorum) })
		})
	}
}

type rowRunner struct {
	row
	op     *api.Operation
	action string
}

func (r rowRunner) withQuorum(e *env) {
	if r.effect != nil && r.effect(e) {
		e.Fatal("the effect is there before the operation")
	}
	client, request := r.client(e), r.build(e, r.request, false)
	r.callWithoutEffect(e, "missing role", r.clientWithoutRole(e), request, fails(api.CodeDenied))
	for i, refusal := range r.refusals {
		r.callWithoutEffect(e, fmt.Sprint("refusal ", i), client, r.build(e, refusal.request, false), refusal.want)
	}
	if r.plan != nil {
		r.callWithoutEffect(e, "plan", client, r.build(e, request, true), r.plan)
		if out, _ := e.answer.(*api.Outcome); out != nil && out.Plan != nil && out.Plan.Risk == (api.Risk{}) {
			e.Error("the plan does not assess its risk")
		}
	}
	if r.effect == nil {
		r.callWithoutEffect(e, "success", client, request, r.success)
	} else if r.call(e, "success", client, request, r.success); !e.Failed() && !r.effect(e) {
		e.Error("the operation had no effect")
	}
	if r.then != nil && !e.Failed() {
		r.then(e)
	}
}

func (r rowRunner) withoutQuorum(e *env) {
	client, request := r.client(e), r.build(e, r.request, false)
	if client == e.a.Client {
		e.Kill(e.paris[1:]...)
	} else { // the caller is c, which has no vote
		e.Kill(e.b, e.w)
	}
	e.Until("a has no quorum", func() bool { return !bubble.Do(e.a, api.OpStatus, api.StatusQuery{Local: true}).Cluster.Quorum })
	time.Sleep(2 * time.Second) // the leases expire, and a leader steps down
	if r.effect == nil || r.noQuorum.isError() {
		r.callWithoutEffect(e, "no quorum", client, request, r.noQuorum)
	} else if r.call(e, "no quorum", client, request, r.noQuorum); !e.Failed() && !r.effect(e) {
		e.Error("the operation had no effect")
	}
}

func (r rowRunner) client(e *env) *api.Client {
	if r.op.Role == api.RoleMember || r.action == api.VolumeRead {
		return e.c.ClientOf(e.a)
	}
	return e.a.Client
}

func (r rowRunner) clientWithoutRole(e *env) *api.Client {
	const nobody = 65534
	switch {
	case r.op.Role == api.RoleMember || r.action == api.VolumeRead:
		return e.a.Client
	case r.op.Role == api.RoleAdmin:
		return e.a.Client.As("eve", string(api.RoleOperate))
	case r.op.Role == api.RoleOperate:
		return e.a.Client.As("eve", string(api.RoleRead))
	}
	return e.a.ClientAs(nobody)
}

// build completes a request with the row's action. nil stands for the zero value.
func (r rowRunner) build(e *env, request any, plan bool) any {
	if f, ok := request.(func(*env) any); ok {
		request = f(e)
	}
	v := reflect.New(r.op.Request).Elem()
	if request != nil {
		v.Set(reflect.ValueOf(request))
	}
	if r.action != "" {
		v.FieldByName("Action").SetString(r.action)
	}
	if plan {
		v.FieldByName("Plan").SetBool(true)
	}
	return v.Interface()
}

func (r rowRunner) call(e *env, what string, client *api.Client, request any, w want) {
	var err error
	e.answer, err = invoke(e, 40*time.Second, r.op, client, request)
	e.check(what, e.answer, err, w)
}

func invoke(e *env, limit time.Duration, op *api.Operation, client *api.Client, request any) (any, error) {
	ctx, cancel := context.WithTimeout(e.Context(), limit)
	defer cancel()
	switch op {
	case api.OpEvents.Operation:
		return events(ctx, client, request.(api.EventQuery))
	case api.OpBackup.Operation:
		return download(ctx, client, api.OpBackup)
	case api.OpDebugBundle.Operation:
		return download(ctx, client, api.OpDebugBundle)
	}
	return op.Invoke(ctx, client, request, nil)
}

func (r rowRunner) callWithoutEffect(e *env, what string, client *api.Client, request any, w want) {
	before := r.observe(e)
	r.call(e, what, client, request, w)
	time.Sleep(10 * time.Millisecond) // for what the handler may have left running
	for key, after := range r.observe(e) {
		if after != before[key] {
			e.Errorf("%s: %s changed from %s to %s", what, key, before[key], after)
		}
	}
}

// observe returns what a command can change, without what the daemons record on their own.
func (r rowRunner) observe(e *env) map[string]string {
	seen := map[string]string{
		"the effect":           fmt.Sprint(r.effect != nil && r.effect(e)),
		"the starts and stops": fmt.Sprint(len(e.Calls("start")), len(e.Calls("stop"))),
	}
	for _, m := range []*bubble.Machine{e.a, e.x} {
		if m == nil || m != e.a && !m.Up() {
			continue
		}
		s := m.State()
		for key, v := range map[string]any{
			"members": s.Members, "services": s.Services, "spec": s.Spec.N, "feature level": s.FeatureLevel,
			"tokens": s.Tokens, "keys": s.GossipKeys, "acknowledgments": s.Acks, "operators": s.Operators,
			"remote nodes": s.Guests, "arbiter": s.Arbiter,
			"number of commands": len(slices.DeleteFunc(s.Decisions, func(d state.Decision) bool { return d.OrderedBy == "policy" })),
		} {
			seen["the "+key+" on "+m.Name] = encode(v)
		}
	}
	return seen
}

func events(ctx context.Context, c *api.Client, q api.EventQuery) (all []api.Event, err error) {
	err = api.OpEvents.Call(ctx, c, q, func(e api.Event) error {
		all = append(all, e)
		return nil
	})
	return all, err
}

type file struct {
	Name    string `json:"name"`
	Content string `json:"content"`
}

func download(ctx context.Context, c *api.Client, op api.Download) (files []file, _ error) {
	var packed bytes.Buffer
	if err := op.Call(ctx, c, &packed); err != nil {
		return nil, err
	}
	unpacked, err := gzip.NewReader(&packed)
	for r := tar.NewReader(unpacked); err == nil; {
		var h *tar.Header
		if h, err = r.Next(); err == io.EOF {
			return files, nil
		} else if err == nil {
			var content []byte
			content, err = io.ReadAll(r)
			files = append(files, file{filepath.Base(h.Name), string(content)})
		}
	}
	return nil, err
}
