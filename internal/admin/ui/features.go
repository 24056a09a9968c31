package ui

import (
	"fmt"
	"io"

	"github.com/hanode/hanode/internal/api"
)

// Features shows what a machine can do.
func Features(w io.Writer, features []api.Feature, o Options) {
	const columns = "%-16s %-8s "
	for _, f := range features {
		wrap(w, o, fmt.Sprintf(columns, f.Name, f.State), clean(f.Found))
		indent := fmt.Sprintf(columns, "", "")
		if f.Effect != "" {
			wrap(w, o, indent, f.Effect)
		}
		if f.Do != "" {
			wrap(w, o, indent+"do: ", f.Do)
		}
	}
}
