package server

import "encoding/json"

// OrderDescribe asks a volume server for its replica as a loss.Replica. The history can be long,
// so it is not part of the Status that the daemon polls.
const OrderDescribe = "describe"

func (w *works) describe() (json.RawMessage, error) {
	r := w.stream.Describe()
	for _, t := range w.trees {
		r.HasData = r.HasData || t.Count() > 1 // adopted files have no position until the first start
	}
	return json.Marshal(r)
}
