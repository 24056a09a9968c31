package sim

import (
	"reflect"
	"unsafe"

	"github.com/hanode/hanode/cluster"
	"github.com/hanode/hanode/cluster/state"
	"github.com/hanode/hanode/failover/decide"
)

// A checkpoint records all memory that is reachable from a pointer, and can write it back. Every object keeps its
// address, so the closures in the event queue stay valid. Variables that only a closure reaches are not recorded.
type checkpoint struct {
	seen map[object]bool
	undo []func()
}

type object struct {
	at unsafe.Pointer
	of reflect.Type
}

// immutable lists the types whose references lead only to data that never changes.
var immutable = map[reflect.Type]bool{
	reflect.TypeFor[*cluster.Spec](): true, reflect.TypeFor[*cluster.ServiceSpec](): true, reflect.TypeFor[[]byte](): true,
	reflect.TypeFor[state.Decision](): true, reflect.TypeFor[[]state.Event](): true, reflect.TypeFor[[]entry](): true,
	reflect.TypeFor[decide.Frame](): true, reflect.TypeFor[*decide.Beat](): true, reflect.TypeFor[*session](): true,
}

func takeCheckpoint(root any) *checkpoint {
	c := &checkpoint{seen: make(map[object]bool, 256)}
	c.record(reflect.ValueOf(root))
	return c
}

func (c *checkpoint) restore() {
	for _, undo := range c.undo {
		undo()
	}
}

func (c *checkpoint) isNew(v reflect.Value) bool {
	o := object{v.UnsafePointer(), v.Type()}
	known := c.seen[o]
	c.seen[o] = true
	return o.at != nil && !known
}

func (c *checkpoint) record(v reflect.Value) {
	switch t := v.Type(); v.Kind() {
	case reflect.Pointer:
		if c.isNew(v) {
			saved := addressable(v.Elem())
			target := v.Elem()
			c.undo = append(c.undo, func() { target.Set(saved) })
			c.record(saved)
		}
	case reflect.Interface:
		if !v.IsNil() && v.Elem().Kind() == reflect.Pointer {
			c.record(v.Elem())
		}
	case reflect.Struct:
		for _, i := range referenceFields(t) {
			if f := v.Field(i); !f.IsZero() {
				c.record(exposed(f))
			}
		}
	case reflect.Slice:
		saved := reflect.MakeSlice(t, v.Len(), v.Len())
		reflect.Copy(saved, v)
		c.undo = append(c.undo, func() { reflect.Copy(v, saved) })
		c.recordElements(saved)
	case reflect.Array:
		c.recordElements(v)
	case reflect.Map:
		if !c.isNew(v) {
			return
		}
		c.undo = append(c.undo, v.Clear)
		for key, value := range v.Seq2() {
			c.undo = append(c.undo, func() { v.SetMapIndex(key, value) })
			for _, part := range []reflect.Value{key, value} {
				if hasReferences(part.Type()) {
					c.record(addressable(part))
				}
			}
		}
	}
}

func (c *checkpoint) recordElements(v reflect.Value) {
	if hasReferences(v.Type().Elem()) {
		for i := range v.Len() {
			c.record(v.Index(i))
		}
	}
}

func addressable(v reflect.Value) reflect.Value {
	out := reflect.New(v.Type()).Elem()
	out.Set(v)
	return out
}

// exposed gives access to an unexported field.
func exposed(field reflect.Value) reflect.Value {
	return reflect.NewAt(field.Type(), unsafe.Pointer(field.UnsafeAddr())).Elem()
}

func hasReferences(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer, reflect.Interface, reflect.Slice, reflect.Map:
		return !immutable[t]
	case reflect.Array:
		return hasReferences(t.Elem())
	case reflect.Struct:
		return !immutable[t] && len(referenceFields(t)) > 0
	}
	return false
}

var fieldsByType = map[reflect.Type][]int{} // the tests that use it are not parallel

func referenceFields(t reflect.Type) []int {
	fields, known := fieldsByType[t]
	if !known {
		for i := range t.NumField() {
			if hasReferences(t.Field(i).Type) {
				fields = append(fields, i)
			}
		}
		fieldsByType[t] = fields
	}
	return fields
}
