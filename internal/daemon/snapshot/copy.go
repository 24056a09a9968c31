package snapshot

import (
	"reflect"
	"slices"
	"sync"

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
	switch v.Kind() {
	case reflect.Struct:
		for _, i := range sharingFields(v.Type()) {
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

var sharingByType sync.Map

// sharingFields lists the exported fields of a struct type that contain a slice or a pointer.
func sharingFields(t reflect.Type) (fields []int) {
	if known, ok := sharingByType.Load(t); ok {
		return known.([]int)
	}
	for i := range t.NumField() {
		f := t.Field(i)
		kind := f.Type.Kind()
		if f.IsExported() && (kind == reflect.Slice || kind == reflect.Pointer || kind == reflect.Struct && sharingFields(f.Type) != nil) {
			fields = append(fields, i)
		}
	}
	sharingByType.Store(t, fields)
	return fields
}
