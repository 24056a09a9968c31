package desk

import (
	"fmt"
	"strings"
)

// maxListed is how many services a message names.
const maxListed = 5

// ServiceList names services in a message. Of many, it gives the count and the first few.
func ServiceList(names []string) string {
	if len(names) <= maxListed {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%d services (%s and %d more)", len(names), strings.Join(names[:3], ", "), len(names)-3)
}
