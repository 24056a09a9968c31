package api

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"
)

// Backend is a daemon, or a Client that is connected to one. Run an operation on it with Op.Call.
//
// This interface lists only the two operations that nearly every caller needs. A Daemon binds the others.
type Backend interface {
	Version(ctx context.Context) (*Version, error)
	Status(ctx context.Context, q StatusQuery) (*Status, error)
}

// Operation is an entry in the table of operations. The router, the role check, the client, the CLI,
// the console and the API reference all read it.
type Operation struct {
	Name    string // as on the command line
	Route   string // method and path
	Role    Role   // the lowest role that may call it
	Confirm Level
	Summary string

	// Query lists the fields of the request that a GET route takes as query parameters. If the request
	// is a single string or number, it holds the name of that parameter.
	Query []string
	// Actions lists the values of the request's "action" field. A GET route has at most one, and always runs it.
	Actions []Action
	// Raise maps a field of the request to the level that applies when the field is set.
	Raise map[string]Level
	// Strict means that apply_needs_admin restricts the operation to admins.
	Strict bool
	// NoPlan means that the handler cannot do a dry run. A request for one is refused before it is sent or handled.
	NoPlan bool
	// Button and Args make the operation available in the console. Args is what follows Name on the
	// command line, with a {field} for each string field that the console fills in.
	Button, Args string

	// Define sets the rest.
	Request, Response reflect.Type
	phrases           func(request any) []string
	typed             typedOperation
}

// typedOperation is the Op, EventFeed or Download of an entry. Unlike function values, unused methods are dropped by
// the linker. That keeps the server out of the witness.
type typedOperation interface {
	serveHTTP(*Server, http.ResponseWriter, *http.Request)
}

type invoker interface {
	invoke(ctx context.Context, b Backend, request any, p Progress) (any, error)
}

// Action is a variant of an operation. Its Confirm and Strict apply in addition to the operation's.
type Action struct {
	Name    string
	Confirm Level
	Strict  bool
	Summary string
}

var table []*Operation

// Operations returns the table of operations.
func Operations() []*Operation { return slices.Clone(table) }

// None is the request of an operation without parameters.
type None = struct{}

// Op is an operation with request R and response A.
type Op[R, A any] struct{ *Operation }

// Define adds an operation to the table. Call it during package initialization. An operation that can
// reach ConfirmTyped passes a function that returns what the user has to type.
func Define[R, A any](entry Operation, phrases ...func(R) []string) Op[R, A] {
	o := Op[R, A]{enter[R, A](entry)}
	o.typed = o
	for _, f := range phrases {
		o.phrases = func(r any) []string { return f(r.(R)) }
	}
	return o
}

func enter[R, A any](entry Operation) *Operation {
	entry.Request, entry.Response = reflect.TypeFor[R](), reflect.TypeFor[A]()
	table = append(table, &entry)
	return &entry
}

// Call runs the operation on b. p receives its progress, and may be nil.
func (o Op[R, A]) Call(ctx context.Context, b Backend, r R, p Progress) (answer A, err error) {
	if p == nil {
		p = func(Step) {}
	}
	if o.NoPlan && isSet(fields(reflect.ValueOf(r))["plan"]) {
		return answer, &Error{Code: CodeUsage, What: o.Name + " does not support a dry run", Do: "run it without --dry-run or --plan"}
	}
	if c, ok := b.(*Client); ok {
		err = c.call(ctx, o.Operation, r, p, &answer)
		return answer, err
	}
	handler, ok := o.handlerOf(b).(func(context.Context, R, Progress) (A, error))
	if !ok {
		return answer, unsupported(o.Route)
	}
	answer, err = handler(ctx, r, p)
	if q, ok := b.(ErrorQualifier); ok && err != nil {
		err = q.QualifyError(ctx, err)
	}
	return answer, err
}

// Get runs an operation that reports no progress.
func (o Op[R, A]) Get(ctx context.Context, b Backend, r R) (A, error) { return o.Call(ctx, b, r, nil) }

// Invoke is Op.Call for callers that find the operation in the table. request has the type o.Request.
func (o *Operation) Invoke(ctx context.Context, b Backend, request any, p Progress) (any, error) {
	return o.typed.(invoker).invoke(ctx, b, request, p)
}

func (o Op[R, A]) invoke(ctx context.Context, b Backend, request any, p Progress) (any, error) {
	return o.Call(ctx, b, request.(R), p)
}

// EventFeed is an operation that streams events.
type EventFeed struct{ *Operation }

type feedHandler = func(context.Context, EventQuery, func(Event) error) error

func defineFeed(entry Operation) EventFeed {
	o := EventFeed{enter[EventQuery, Event](entry)}
	o.typed = o
	return o
}

// Call passes each event to yield, in order, and stops at yield's first error.
func (o EventFeed) Call(ctx context.Context, b Backend, q EventQuery, yield func(Event) error) error {
	if c, ok := b.(*Client); ok {
		return c.events(ctx, o.Path(), q, yield)
	}
	if handler, ok := o.handlerOf(b).(feedHandler); ok {
		return handler(ctx, q, yield)
	}
	return unsupported(o.Route)
}

// Download is an operation whose response is a gzipped tar archive.
type Download struct{ *Operation }

type downloadHandler = func(context.Context, io.Writer) error

func defineDownload(entry Operation) Download {
	o := Download{enter[None, []byte](entry)}
	o.typed = o
	return o
}

// Call writes the archive to w.
func (o Download) Call(ctx context.Context, b Backend, w io.Writer) error {
	if c, ok := b.(*Client); ok {
		return c.download(ctx, o.Path(), w)
	}
	if handler, ok := o.handlerOf(b).(downloadHandler); ok {
		return handler(ctx, w)
	}
	return unsupported(o.Route)
}

// Method is the HTTP method of the route.
func (o *Operation) Method() string {
	method, _, _ := strings.Cut(o.Route, " ")
	return method
}

// Path is the path of the route.
func (o *Operation) Path() string {
	_, path, _ := strings.Cut(o.Route, " ")
	return path
}

func unsupported(route string) *Error {
	return &Error{Code: CodeNotFound, What: fmt.Sprintf("the daemon does not support %.100s", route),
		Why: "the route does not exist, or the client and the daemon are different versions", Do: "hanode version"}
}

// NewRequest returns a request of type o.Request with the given common fields. Each string field is
// set to value(its JSON key).
func (o *Operation) NewRequest(common Order, value func(key string) string) any {
	request := reflect.New(o.Request)
	for key, f := range fields(request.Elem()) {
		if f.Kind() == reflect.String {
			f.SetString(value(key))
		}
	}
	if r, ok := request.Interface().(ordered); ok {
		*r.order() = common
	}
	return request.Elem().Interface()
}

// fields returns the fields of a request by JSON key, including those of embedded structs.
func fields(request reflect.Value) map[string]reflect.Value {
	out := map[string]reflect.Value{}
	if request.Kind() != reflect.Struct {
		return out
	}
	for _, f := range reflect.VisibleFields(request.Type()) {
		if key, _, _ := strings.Cut(f.Tag.Get("json"), ","); key != "" {
			out[key] = request.FieldByIndex(f.Index)
		}
	}
	return out
}

// isSet reports whether a field exists and is neither zero nor an empty list.
func isSet(f reflect.Value) bool {
	return f.IsValid() && !f.IsZero() && (f.Kind() != reflect.Slice || f.Len() > 0)
}

// actionOf returns the action that a request selects, or the zero Action.
func (o *Operation) actionOf(request map[string]reflect.Value) Action {
	for _, a := range o.Actions {
		if a.Name == request["action"].String() {
			return a
		}
	}
	return Action{}
}

// restricted reports whether apply_needs_admin covers a request. Anyone who may operate can see a plan.
func (o *Operation) restricted(request any) bool {
	f := fields(reflect.ValueOf(request))
	return (o.Strict || o.actionOf(f).Strict) && !isSet(f["plan"])
}
