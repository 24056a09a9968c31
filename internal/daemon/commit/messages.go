package commit

import (
	"errors"
	"fmt"
	"strings"

	"github.com/hanode/hanode/failover/plan"
	"github.com/hanode/hanode/internal/api"
)

// Refused is a refusal for safety.
func Refused(what, why, do string) error {
	return &api.Error{Code: api.CodeRefused, What: what, Why: why, Do: do}
}

// RefusalOf words a refusal of the plan for the operator, and leaves any other error as it is.
func RefusalOf(err error) error {
	if r := (*plan.Refusal)(nil); errors.As(err, &r) {
		return api.Refusal(r.What, r.Why, r.Do)
	}
	return err
}

// NotYet says of an order that was given, and is not carried out yet, how it is called.
func NotYet(err error, decision string) error {
	var e *api.Error
	if errors.As(err, &e) {
		e.Decision = decision
	}
	return err
}

func TellStep(p api.Progress, format string, args ...any) {
	if p != nil {
		p(api.Step{Text: fmt.Sprintf(format, args...)})
	}
}

// maxListed is how many services a message names.
const maxListed = 5

// ServiceList names services in a message. Of many, it gives the count and the first few.
func ServiceList(names []string) string {
	if len(names) <= maxListed {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%d services (%s and %d more)", len(names), strings.Join(names[:3], ", "), len(names)-3)
}
