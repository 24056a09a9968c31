package incident

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/hanode/hanode/failover/alarm"
)

// maxNames is how many names a sentence lists before it counts them.
const maxNames = 3

// list joins names as in "a, b and c", or "a, b and 5 others".
func list(names []string, conjunction string) string {
	if len(names) > maxNames {
		names = append(slices.Clone(names[:maxNames-1]), fmt.Sprintf("%d others", len(names)-maxNames+1))
	}
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:len(names)-1], ", ") + " " + conjunction + " " + names[len(names)-1]
}

// services names a single service, and counts several.
func services(names []string) string {
	if len(names) == 1 {
		return names[0]
	}
	return fmt.Sprintf("%d services", len(names))
}

// agree picks the singular or the plural for a subject.
func agree(subject []string, singular, plural string) string {
	if len(subject) == 1 {
		return singular
	}
	return plural
}

func addOnce(all []string, one string) []string {
	if one == "" || slices.Contains(all, one) {
		return all
	}
	return append(all, one)
}

// sentences joins the texts that are not empty.
func sentences(all ...string) string {
	return strings.Join(slices.DeleteFunc(all, func(s string) bool { return s == "" }), " ")
}

// period ends a text with exactly one period.
func period(text string) string {
	if text = strings.TrimSuffix(strings.TrimSpace(text), "."); text == "" {
		return ""
	}
	return text + "."
}

// instruction turns the remedy of an alarm into a sentence.
func instruction(remedy string) string {
	if strings.HasPrefix(remedy, "hanode ") {
		remedy = "run " + remedy
	}
	first, size := utf8.DecodeRuneInString(remedy)
	if size == 0 {
		return ""
	}
	return period(string(unicode.ToUpper(first)) + remedy[size:])
}

// clip bounds a text that a service has printed.
func clip(text string) string {
	const limit = 300
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit], "") + "…"
}

// compareSeverity sorts the most severe first.
func compareSeverity(a, b string) int {
	return cmp.Compare(slices.Index(alarm.Severities, b), slices.Index(alarm.Severities, a))
}

// The headline and the incidents use the same instructions.

func checkMembers(names []string) string {
	return "Check power and network on " + list(names, "and") + ". If " + agree(names, "it is", "they are") + " up, check the daemon's log and state disk there."
}

func startMembers(names []string) string {
	return "Start hanode on " + list(names, "and") + ". If the shutdown was not planned, check the daemon's log there."
}

func checkSite(name string) string {
	return "Check site " + name + " and the WAN link, and run hanode site status."
}

func checkPartition(a, b string) string { return "Repair the network between " + a + " and " + b + "." }

func restoreQuorum(missing []string) string {
	return "Restore the quorum by bringing back " + cmp.Or(list(missing, "or"), "the other members") + "."
}

func explainService(name string) string { return "Run hanode explain " + name + " to find the cause." }
