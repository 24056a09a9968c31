package api

import "context"

// Daemon is a Backend that carries out operations itself.
type Daemon interface {
	Backend
	Handlers() Handlers
}

// ErrorQualifier is a Daemon that can replace the error of any handler with a more accurate one.
type ErrorQualifier interface {
	QualifyError(context.Context, error) error
}

// Handlers maps operations to the functions that carry them out. Fill it with the Bind methods of the
// operations, so that the compiler checks each function's type.
//
// Handlers may be called concurrently, and return *Error for anything that an operator can act on. Their
// context ends when the client disconnects or times out, but an operation that is past its point of no
// return continues.
type Handlers map[*Operation]binding

type binding struct{ handler any }

// Bind sets the handler of the operation.
func (o Op[R, A]) Bind(h Handlers, handler func(context.Context, R, Progress) (A, error)) {
	h[o.Operation] = binding{handler}
}

// BindQuiet is Bind for a handler that reports no progress.
func (o Op[R, A]) BindQuiet(h Handlers, handler func(context.Context, R) (A, error)) {
	o.Bind(h, func(ctx context.Context, r R, _ Progress) (A, error) { return handler(ctx, r) })
}

// NoRequest adapts the handler of an operation without parameters for BindQuiet.
func NoRequest[A any](handler func(context.Context) (A, error)) func(context.Context, None) (A, error) {
	return func(ctx context.Context, _ None) (A, error) { return handler(ctx) }
}

// Bind sets the handler of the operation.
func (o EventFeed) Bind(h Handlers, handler feedHandler) { h[o.Operation] = binding{handler} }

// Bind sets the handler of the operation.
func (o Download) Bind(h Handlers, handler downloadHandler) { h[o.Operation] = binding{handler} }

// HandledBy reports whether a daemon has a handler for the operation.
func (o *Operation) HandledBy(d Daemon) bool { return o.handlerOf(d) != nil }

func (o *Operation) handlerOf(b Backend) any {
	h := Handlers{}
	switch d, isDaemon := b.(Daemon); {
	case o == OpVersion.Operation:
		OpVersion.BindQuiet(h, NoRequest(b.Version))
	case o == OpStatus.Operation:
		OpStatus.BindQuiet(h, b.Status)
	case isDaemon:
		h = d.Handlers()
	}
	return h[o].handler
}
