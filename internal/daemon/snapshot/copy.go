package snapshot

import (
	"reflect"
	"slices"

	"github.com/hanode/hanode/cluster/state"
)

// CopyState returns a copy that later log entries do not change.
//
// It runs on the event loop, where State.Clone would be too slow. It shares the large parts, which the
// state machine replaces or appends to but never modifies: byte slices, the compiled spec, events,
// earlier specs, and the lists in a decision.
func CopyState(st *state.State) *state.State {
	out := *st
	out.Decisions, out.Events, out.Specs = nil, nil, nil
	unshare(reflect.ValueOf(&out).Elem())
	out.Decisions, out.Events, out.Specs = slices.Clone(st.Decisions), slices.Clip(st.Events), slices.Clip(st.Specs)
	return &out
}

// unshare replaces the slices and pointers in the exported fields of v with copies.
func unshare(v reflect.Value) {
	if !v.CanSet() {
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			unshare(v.Field(i))
		}
	case reflect.Pointer:
		if !v.IsNil() {
			own := reflect.New(v.Type().Elem())
			own.Elem().Set(v.Elem())
			unshare(own.Elem())
			v.Set(own)
		}
	case reflect.Slice:
		if !v.IsNil() && v.Type() != reflect.TypeFor[[]byte]() {
			own := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
			reflect.Copy(own, v)
			for i := range own.Len() {
				unshare(own.Index(i))
			}
			v.Set(own)
		}
	}
}
